//! `proto/strongroom.proto`, as Protocol Buffers' own compiler reads it.

use std::path::Path;

use strongroom_tests::{Program, program};
use strongroom_wire::frame::FrameMessage;
use strongroom_wire::message::{
    HelloReply, Operation, Outcome, Reply, Request, SetKeyRules, TopologyReply,
};

fn protoc(action: &str) -> Program {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("proto");
    program("protoc").dir(&folder).args([action, "strongroom.proto"])
}

#[test]
#[ignore = "needs protoc: cargo xtask test --system"]
fn protoc_encodes_requests_and_decodes_replies() {
    let text = r#"sequence: 7 set_key_rules { handle: 5 tags { key: "team" value: "payments" } }"#;
    let encoded = protoc("--encode=strongroom.Request").input(text).ok();
    let tags = [("team".to_owned(), "payments".to_owned())].into();
    let rules = SetKeyRules { handle: 5, tags, ..SetKeyRules::default() };
    let operation = Some(Operation::SetKeyRules(rules));
    assert_eq!(
        Request::from_payload(&encoded).unwrap(),
        Request { sequence: 7, operation, ..Request::default() }
    );

    let hello = HelloReply { api_level: 1, ..HelloReply::default() };
    let topology = TopologyReply { version: 9, ..TopologyReply::default() };
    for (outcome, expected) in [
        (Outcome::Hello(Box::new(hello)), "topology: 9 hello { api_level: 1 }"),
        (Outcome::Topology(topology), "topology: 9 topology_outcome { version: 9 }"),
    ] {
        let reply = Reply { topology: 9, outcome: Some(outcome), ..Reply::default() };
        let decoded = protoc("--decode=strongroom.Reply").input(reply.to_payload()).text();
        assert_eq!(Vec::from_iter(decoded.split_whitespace()).join(" "), expected);
    }
}
