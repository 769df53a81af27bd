use std::os::unix::net::UnixStream;

use super::*;

const A: HolderId = HolderId::User(UserId(1));
const B: HolderId = HolderId::User(UserId(2));

fn address(last: u8) -> HolderId {
    HolderId::Address([10, 0, 0, last].into())
}

/// Adds connections that are idle since `now_ms`, until one is refused. Returns how many the holder has then.
fn fill(
    state: &mut TableState,
    holder: HolderId,
    wanted: u64,
    client: impl Fn(u64) -> Option<u16>,
    now_ms: u64,
) -> u64 {
    let socket = Arc::new(Socket::Unix(UnixStream::pair().unwrap().0));
    let kept = if matches!(holder, HolderId::User(_)) { KEPT_FOR_ADMINS } else { 0 };
    for number in 0..wanted {
        if state.make_room(holder, ResourceShare { kept, ..terms() }, now_ms).is_err() {
            break;
        }
        let activity = Arc::new(ConnectionActivity {
            socket: Arc::clone(&socket),
            idle_since_ms: now_ms.into(),
        });
        let client = client(number).map(|it| (ClientId(u128::from(it).to_le_bytes()), None));
        state.next += 1;
        state.insert(state.next, TableEntry { activity, holder, client, has_login_ended: false });
    }
    state.held(holder)
}

#[test]
fn busy_user_leaves_room_for_another_and_for_newcomers() {
    let mut state = TableState::default();
    assert_eq!(fill(&mut state, A, 3000, |_| Some(1), 0), 1924);
    assert_eq!(fill(&mut state, B, 3000, |_| Some(2), 0), 59);
    assert_eq!(fill(&mut state, address(1), 3000, |_| None, 0), 63);
}

#[test]
fn idle_connections_of_the_largest_holder_make_room() {
    let mut state = TableState::default();
    fill(&mut state, A, 3000, |_| Some(1), 0);
    assert_eq!(fill(&mut state, B, 500, |_| Some(2), IDLE_MS), 500);
    assert!(state.held(A) < 1500);
}

#[test]
fn last_connection_of_a_client_stays() {
    let mut state = TableState::default();
    fill(&mut state, A, 3000, |number| Some(number as u16 / 2), 0);
    state.close_spare(SPARE_CONNECTION_MS_MAX - 1);
    assert_eq!(state.held(A), 1924);
    state.close_spare(SPARE_CONNECTION_MS_MAX);
    assert_eq!(state.held(A), 962);
    fill(&mut state, B, 3000, |_| Some(5000), 2 * SPARE_CONNECTION_MS_MAX);
    assert_eq!(state.held(A), 962);
}

#[test]
fn flood_from_one_address_yields_to_another_at_once() {
    let mut state = TableState::default();
    assert_eq!(fill(&mut state, address(1), 3000, |_| None, 0), 1986);
    assert_eq!(fill(&mut state, address(2), 200, |_| None, 0), 200);
}

#[test]
fn connections_of_ended_logins_make_room_for_their_user() {
    let table = ConnectionTable::default();
    fill(&mut lock(&table.0), A, 20, |number| Some(number as u16), 0);
    for (id, entry) in &mut lock(&table.0).entries {
        entry.client = entry.client.map(|(client, _)| (client, Some(LoginId(*id))));
    }
    let capped = ResourceShare { cap_percent: Some(1), ..terms() };
    assert!(lock(&table.0).make_room(A, capped, IDLE_MS).is_err());
    table.note_ended_logins(|login| login == LoginId(7));
    assert!(lock(&table.0).make_room(A, capped, IDLE_MS).is_ok());
    assert!(!lock(&table.0).entries.contains_key(&7));
}
