//! The HTTP API, with one server.

use crate::{
    http::{
        Events, HOSTILE, await_balance, await_value, await_webhook, fund, get, post,
        response_headers, sell_lamp, send, submit, wallet_query,
    },
    process::{CURRENT, Site},
};
use serde_json::{Value, json};

fn bid(auction: &str, wallet: &str, cents: impl Into<Value>) -> Value {
    json!({ "auction": auction, "wallet": wallet, "cents": cents.into() })
}

fn lamp(seconds: impl Into<Value>) -> Value {
    json!({ "title": "Lamp", "seller": "seller", "seconds": seconds.into() })
}

#[test]
fn outbid_and_low_bids_are_refunded_and_text_stays_text() {
    let (site, _processes) = Site::small();
    let ([port, _], id) = (site.fronts, "../<i>?a=b&c#d %00");
    fund(port, HOSTILE, 500);
    fund(port, "..", 500);
    let mut events = Events::open(port, "", None).expect("it listens");
    assert_eq!(events.named().data, json!([]));
    submit(port, "auctions", id, json!({ "title": HOSTILE, "seller": HOSTILE, "seconds": 600 }));
    let opened = events.named().data;
    assert_eq!([&opened["auction"]["id"], &opened["auction"]["title"]], [id, HOSTILE]);

    for (key, bidder, cents, change) in [
        ("1", HOSTILE, 100, "Accepted"),
        ("2", "..", 100, "Refunded"),
        ("3", "..", 101, "Accepted"),
    ] {
        // The repeated request must cause no second event.
        submit(port, "bids", key, bid(id, bidder, cents));
        submit(port, "bids", key, bid(id, bidder, cents));
        assert_eq!(
            events.named().data["change"],
            json!({ change: { "bidder": bidder, "cents": cents } })
        );
    }
    await_balance(port, HOSTILE, 500);
    await_balance(port, "..", 399);

    let mut events = Events::open(port, &wallet_query(HOSTILE), None).expect("it listens");
    let wallet = [events.named(), events.named()].into_iter().find(|frame| frame.name == "wallet");
    assert_eq!(
        wallet.map(|frame| (frame.id, frame.data["cents"].clone())),
        Some((None, json!(500)))
    );
}

#[test]
fn an_auction_closes_on_time_and_refunds_a_late_bid() {
    let (site, _processes) = Site::small();
    let [port, _] = site.fronts;
    fund(port, "buyer", 500);
    let closed = sell_lamp([port, port]);
    assert_eq!(closed["best"], json!({ "bidder": "buyer", "cents": 200 }));
    await_balance(port, "buyer", 300);
    submit(port, "bids", "late", bid(closed["id"].as_str().expect("an id"), "buyer", 300));
    await_balance(port, "buyer", 300);
    assert!(get(port, "/api/auctions").as_array().expect("a list").contains(&closed));

    let webhook = await_webhook(site.mock, &closed, 1);
    let millis = |time: &Value| time.as_i64().expect("a time");
    let delay = millis(&webhook["received_at"]) - millis(&closed["closes_at"]);
    assert!((0..3000).contains(&delay), "the webhook came {delay} ms after the closing time");

    // The mock fails its first answer, so there must be a second attempt with the same key.
    let all = get(port, "/api/auctions").as_array().expect("a list").clone();
    await_webhook(site.mock, all.iter().find(|it| it["id"] == "lamp 2").expect("it was opened"), 2);
}

#[test]
fn a_stream_resumes_at_another_front_end_or_is_reset() {
    let (site, _processes) = Site::small();
    let (_second, [first, second]) = (site.start_front(CURRENT, 1), site.fronts);
    let start = Events::open(first, "", None).expect("it listens").named().id;
    submit(first, "auctions", "a", lamp(600));
    submit(first, "auctions", "b", lamp(600));
    let resume = |id: &Option<String>| Events::open(second, "", id.as_deref()).expect("it listens");
    let a = resume(&start).named();
    assert_eq!(
        [&a.data["auction"]["id"], &resume(&a.id).named().data["auction"]["id"]],
        ["a", "b"]
    );

    assert_eq!(resume(&Some("ffff-18446744073709551615-4294967295".into())).named().name, "reset");
    site.keep_no_events();
    submit(first, "auctions", "c", lamp(600));
    let reset = resume(&start).named();
    assert_eq!((reset.name.as_str(), reset.data.as_array().map(Vec::len)), ("reset", Some(3)));
}

#[test]
fn a_stream_is_not_buffered_by_nginx_and_an_empty_id_starts_a_new_one() {
    let (site, _processes) = Site::small();
    let [port, _] = site.fronts;
    assert_eq!(Events::open(port, "", Some("")).expect("it listens").named().name, "reset");
    let headers = response_headers(port, "/api/events").expect("it listens");
    assert!(headers.iter().any(|line| line == "x-accel-buffering: no"), "{headers:?}");
}

#[test]
fn bad_requests_get_clear_errors_and_change_nothing() {
    let (site, _processes) = Site::small();
    let [port, _] = site.fronts;
    fund(port, "buyer", 500);
    submit(port, "auctions", "lamp", lamp(600));
    let check = |answer: std::io::Result<(u16, String)>, status: u16, message: &str| {
        let answer = answer.expect("it answers");
        assert!(
            answer.0 == status && answer.1.contains(message),
            "{answer:?} is not {status} {message}"
        );
    };
    for number in ["0", "-1", "1.5", "4294967296", "18446744073709551616", "1e99", "\"5\"", "null"]
    {
        let number: Value = serde_json::from_str(number).expect("JSON");
        let top_up = json!({ "wallet": "buyer", "cents": number });
        check(post(port, "top-ups", "k", &top_up), 400, "cents must be a whole number");
        check(post(port, "bids", "k", &bid("lamp", "buyer", number.clone())), 400, "cents must be");
        check(post(port, "auctions", "k", &lamp(number)), 400, "seconds must be");
    }
    check(
        post(port, "bids", "k", &bid("lamp", " ", 1)),
        400,
        "wallet must have 1 to 40 characters",
    );
    check(post(port, "bids", "k", &bid("lamp", &"x".repeat(41), 1)), 400, "wallet must have");
    check(post(port, "bids", "k", &bid("lamp", &"x".repeat(9000), 1)), 413, "limit");
    check(post(port, "bids", "k", &json!({})), 422, "missing field");
    check(post(port, "bids", "k", &bid("none", "buyer", 1)), 404, "no auction");
    check(post(port, "bids", "rich", &bid("lamp", "buyer", u32::MAX)), 409, "not enough money");
    check(post(port, "bids", "fund", &bid("lamp", "buyer", 1)), 422, "already used");
    for key in ["", "é", &"k".repeat(129)] {
        check(post(port, "bids", key, &bid("lamp", "buyer", 1)), 400, "Idempotency-Key");
    }
    check(send(port, "POST /api/bids", "", "{}"), 400, "Idempotency-Key");
    check(send(port, "POST /api/bids", "Idempotency-Key: k\r\n", "{}"), 415, "application/json");
    check(send(port, "GET /api/wallet", "", ""), 400, "?wallet=");
    check(send(port, "GET /api/events", "Last-Event-ID: yesterday\r\n", ""), 400, "Last-Event-ID");

    submit(port, "top-ups", "huge", json!({ "wallet": "buyer", "cents": u32::MAX }));
    assert_eq!(await_value(port, "/api/wallet?wallet=buyer", "/declined_top_ups", 1)["cents"], 500);
    let stats = site.operate(async |system| system.stats().await);
    assert_eq!((stats.actors["auction"], stats.actors["wallet"], stats.failures_total), (1, 1, 0));
}

#[test]
fn a_server_does_not_start_without_valid_urls() {
    let site = Site::new(1);
    let url = format!("127.0.0.1:{}", site.mock);
    for (line, message) in [
        (format!("serve --webhook-url http://{url}"), "--payment-url is missing"),
        (
            format!("serve --payment-url http://{url} --webhook-url {url}"),
            "--webhook-url is invalid",
        ),
        ("AUCTION_PAYMENT_URL= serve".to_owned(), "AUCTION_PAYMENT_URL: it is empty"),
        ("AUCTION_CLIENT_CONNECTIONS=0 serve".to_owned(), "variable AUCTION_CLIENT_CONNECTIONS: "),
    ] {
        let mut server = site.spawn(CURRENT, &line);
        assert!(
            server.wait().code() == Some(2) && server.output().contains(message),
            "{}",
            server.output()
        );
    }
}
