//! Replication between clusters: the logins that it needs, and its output.

use std::io::Write as _;

use serde_json::{Value, json};

use super::fake::Fake;
use crate::clusters::ClusterSessions;
use crate::interactive;
use crate::terminal::Terminal;

/// Runs a script at two clusters, `cluster-abc` and `cluster-xyz`.
fn script(text: &str) -> (Fake, Vec<Value>) {
    let (here, there) = (Fake::new(), Fake::new());
    there.0.borrow_mut().cluster_id = "cluster-xyz";
    let other = there.clone();
    let connect = Box::new(move |id: &str| {
        assert_eq!(id, "cluster-xyz");
        Ok(other.session())
    });
    let (reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(text.as_bytes()).unwrap();
    drop(writer);
    let mut out = Vec::new();
    let mut clusters = ClusterSessions::new(here.session(), connect);
    interactive::run(&mut clusters, &mut Terminal::new(reader), &mut out).unwrap();
    let objects = serde_json::Deserializer::from_slice(&out).into_iter::<Value>();
    (there, objects.map_while(Result::ok).collect())
}

const BETWEEN: &str = "--source-cluster-id cluster-abc --destination-cluster-id cluster-xyz";

#[test]
fn a_key_and_a_user_go_where_somebody_is_logged_in_on_both_sides() {
    let (there, objects) = script(&format!(
        "login --username cu1 --role crypto-user --password password\n\
         key generate-symmetric aes --label here --key-length-bytes 16\n\
         key replicate --filter attr.label=here {BETWEEN}\n\
         login --username cu1 --role crypto-user --password password --cluster-id cluster-xyz\n\
         key replicate --filter attr.label=here {BETWEEN}\n\
         user replicate --username example --role admin {BETWEEN}\n"
    ));
    assert_eq!(objects[2]["error_code"], 1);
    let message = objects[2]["data"].as_str().unwrap();
    assert!(message.starts_with("Not logged in to cluster-xyz"), "{message}");
    assert_eq!(objects[4]["data"]["message"], "Successfully replicated key");
    assert_eq!(objects[4]["data"]["key"]["attributes"]["label"], "there");
    assert_eq!(
        objects[5]["data"],
        json!({
            "user": {
                "username": "example", "role": "admin", "locked": "false", "mfa": [], "quorum": [],
                "cluster-coverage": "full"
            },
            "message": "Successfully replicated user"
        })
    );
    let inserted = there.0.borrow_mut().inserted.take().unwrap();
    assert_eq!(inserted.masked, b"example0 for cluster-xyz");
}

#[test]
fn one_cluster_is_not_two() {
    let same = "--source-cluster-id cluster-abc --destination-cluster-id cluster-abc";
    let (_, objects) = script(&format!("key replicate --filter attr.label=a {same}\n"));
    assert_eq!(objects[0]["data"], "Source and destination are the same cluster");
}
