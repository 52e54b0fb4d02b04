//! Pins the bytes of every message, because deployed clients and ports rely on them.

use super::*;
use crate::{client::source::Rejection, doc_example::Counter};
use std::{fmt::Debug, fs, path::Path};

fn line<T: Serialize + DeserializeOwned + Debug>(message: &T) -> String {
    let mut frame = Vec::new();
    write_frame(message, b"\xaa", &mut frame);
    let (read, payload): (T, _) = read_message(Bytes::copy_from_slice(&frame[4..])).unwrap();
    assert_eq!((format!("{read:?}"), &payload[..]), (format!("{message:?}"), &b"\xaa"[..]));
    frame.iter().map(|byte| format!("{byte:02x}")).collect::<String>() + "\n"
}

#[test]
fn the_frames_of_this_version_have_not_changed() {
    let (stamp, number, id, op) = (Stamp { generation: 1, connection: 2 }, 3, 4, OpNumber(5));
    let (session, text) = (SessionId { slot: 6, number: OpNumber(7) }, || "text".to_owned());
    let hello = Hello { group: Some(GroupId(8)), machine: text(), schema: Schema::of::<Counter>() };
    let consistencies = [
        Consistency::Linearizable,
        Consistency::Leased,
        Consistency::After(op),
        Consistency::Stale,
        Consistency::OnceApplied(op),
    ];
    let to_port = [
        ToPort::Hello(Box::new(hello)),
        ToPort::Register { stamp, client: ClientId(9) },
        ToPort::Request {
            stamp,
            session,
            number,
            acked_below: 2,
            trace: TraceContext::new(10, 11, 1),
        },
    ];
    let queries = consistencies.map(|consistency| ToPort::Query { id, consistency, name: text() });

    let status = GroupStatus {
        started: Some((ViewNumber(12), ReplicaId(13))),
        version: 14,
        history: serde_json::from_value("15".repeat(28).into()).unwrap(),
        epoch: 16,
        members: vec![MemberInfo {
            id: ReplicaId(17),
            incarnation: Incarnation(18),
            address: Some(text()),
        }],
    };
    let welcome = Welcome {
        cluster: ClusterId(19),
        group: GroupId(20),
        replica: ReplicaId(21),
        window: 22,
        operation_bytes_max: 23,
        session_reply_bytes_max: 24,
        status: status.clone(),
    };
    let mut to_client = vec![
        ToClient::Goodbye(CloseReason::refusal(text())),
        ToClient::Welcome(Box::new(welcome)),
        ToClient::Status(Box::new(status)),
        ToClient::Reply { stamp, number, op },
        ToClient::Answer { id, op },
    ];
    let no_replies = [NoReply::Gone, NoReply::Conflict, NoReply::Unreadable(text())];
    to_client.extend(no_replies.map(|why| ToClient::NoReply { stamp, number, op, why }));
    let no_answers = [
        NoAnswer::Refused(Refusal::Behind),
        NoAnswer::Rejected(text()),
        NoAnswer::Panicked(text()),
    ];
    to_client.extend(no_answers.map(|why| ToClient::NoAnswer { id, why }));
    let reports = [
        Report::Registered(session),
        Report::RegistrationRefused(Refusal::NoPrimary),
        Report::Refused(number, Refusal::Overloaded),
        Report::Refused(number, Refusal::OutsideWindow),
        Report::Rejected(number, Rejection::TooLarge { bytes_max: 25 }),
        Report::Rejected(number, Rejection::NotInForce { needed: 26, in_force: 27 }),
        Report::Rejected(number, Rejection::Unreadable(text())),
        Report::Lost(vec![number]),
        Report::Evicted { saw_all: true, returned: vec![number] },
    ];
    to_client.extend(reports.map(|report| ToClient::Report(stamp, report)));
    let upload = UploadId { generation: 28, number: 29 };
    let repeat = ToPort::Repeat { stamp, session, number, acked_below: 2, trace: None, upload };

    let frames: String =
        to_port.iter().chain(&queries).map(line).chain(to_client.iter().map(line)).collect();
    let frames = frames + &line(&repeat);
    let file = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join(format!("src/remote/wire/version-{VERSION}.hex"));
    if !file.exists() && std::env::var_os("UPDATE_EXPECT").is_some() {
        fs::write(&file, &frames).unwrap();
    }
    assert_eq!(
        frames,
        fs::read_to_string(file).unwrap().replace('\r', ""),
        "a change needs a new VERSION"
    );
}
