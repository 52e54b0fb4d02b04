//! Absolute expiry times when replicated time differs from the system clock.

use super::*;

const HOUR: i64 = 3_600_000;
const TEN_YEARS: i64 = 3650 * 24 * HOUR;

#[tokio::test]
async fn a_time_of_day_means_the_same_whatever_the_time_of_the_log_is() {
    // It is 2030-03-17 17:46:40 for the client.
    let now = 1_900_000_000_000;
    for ahead in [0, HOUR, -HOUR, TEN_YEARS, -TEN_YEARS] {
        let mut fake = Fake::default();
        (fake.milliseconds, fake.ahead) = ((now + ahead).unsigned_abs(), ahead);
        let mut peer = start(&fake).await.connect().await;
        for (request, reply) in [
            ("SET k v EXAT 1900000060", "+OK"),
            ("TTL k", ":60"),
            ("EXPIRETIME k", ":1900000060"),
            ("SET k v PXAT 1900000070123", "+OK"),
            ("PEXPIRETIME k", ":1900000070123"),
            ("GETEX k EXAT 1900000080", "$1\r\nv"),
            ("TTL k", ":80"),
            ("EXPIREAT k 1900000070 GT", ":0"),
            ("PEXPIREAT k 1900000090000 GT", ":1"),
            ("TTL k", ":90"),
            ("SET k v EX 5", "+OK"),
            ("EXPIRETIME k", ":1900000005"),
            ("SET gone v", "+OK"),
            ("EXPIREAT gone 1899999999", ":1"),
            ("EXPIRETIME gone", ":-2"),
            ("SET stays v", "+OK"),
            ("EXPIRETIME stays", ":-1"),
            ("MULTI", "+OK"),
            ("PING", "+QUEUED"),
            ("EXPIREAT k 1900000100", "+QUEUED"),
            ("EXPIRETIME k", "+QUEUED"),
            ("TTL k", "+QUEUED"),
            ("EXEC", "*4\r\n+PONG\r\n:1\r\n:1900000100\r\n:100"),
        ] {
            peer.exchange(request, reply).await;
        }
    }
}
