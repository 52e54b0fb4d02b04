//! Drives headless Chromium with the DevTools protocol: JSON messages over two pipes, each terminated by a
//! zero byte.

use crate::Directory;
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, Command, Stdio},
};

/// How long a page is waited for, in milliseconds.
const PATIENCE: u32 = 20_000;

pub struct Browser {
    process: Child,
    orders: File,
    answers: BufReader<File>,
    asked: u64,
    /// Its profile and the pipes.
    _directory: Directory,
}

/// A tab with a page.
pub struct Page<'a> {
    browser: &'a mut Browser,
    session: String,
    /// What the console says of errors, and exceptions that nobody caught.
    errors: Vec<Value>,
}

impl Browser {
    /// The browser that is called `chromium`, or what `CHROMIUM` says.
    pub fn start() -> Self {
        let directory = Directory::default();
        let pipes = ["orders", "answers"].map(|pipe| directory.join(pipe));
        assert!(Command::new("mkfifo").args(&pipes).status().expect("mkfifo").success());
        let program = std::env::var("CHROMIUM").unwrap_or_else(|_| "chromium".to_owned());
        let mut flags =
            vec!["--headless", "--remote-debugging-pipe", "--no-first-run", "--disable-gpu"];
        flags.extend([
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--disable-quic",
        ]);
        // Its sandbox does not start as root.
        let is_root = fs::metadata("/proc/self")
            .is_ok_and(|it| std::os::unix::fs::MetadataExt::uid(&it) == 0);
        flags.extend(is_root.then_some("--no-sandbox"));
        let process = Command::new("sh")
            .args([
                "-c",
                r#"orders=$1 answers=$2; shift 2; exec "$@" 3<"$orders" 4>"$answers""#,
                "sh",
            ])
            .args(&pipes)
            .arg(program)
            .args(flags)
            .arg(format!("--user-data-dir={}", directory.join("profile").display()))
            .stderr(Stdio::null())
            .spawn()
            .expect("a shell");
        // Each side waits here until the other has opened its end.
        let orders = File::create(&pipes[0]).expect("a pipe");
        let answers = BufReader::new(File::open(&pipes[1]).expect("a pipe"));
        Self { process, orders, answers, asked: 0, _directory: directory }
    }

    pub fn open(&mut self, url: &str) -> Page<'_> {
        let mut page = Page { browser: self, session: String::new(), errors: Vec::new() };
        let target =
            page.ask("Target.createTarget", json!({ "url": "about:blank" }))["targetId"].clone();
        let attached =
            page.ask("Target.attachToTarget", json!({ "targetId": target, "flatten": true }));
        attached["sessionId"].as_str().expect("a session").clone_into(&mut page.session);
        for domain in ["Runtime.enable", "Log.enable", "Page.enable"] {
            page.ask(domain, json!({}));
        }
        page.ask("Page.navigate", json!({ "url": url }));
        page.until("document.readyState === 'complete' && location.href !== 'about:blank'");
        page
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // It may be gone already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Page<'_> {
    fn ask(&mut self, method: &str, parameters: Value) -> Value {
        self.browser.asked += 1;
        let id = self.browser.asked;
        let mut order = json!({ "id": id, "method": method, "params": parameters });
        if !self.session.is_empty() {
            order["sessionId"] = self.session.clone().into();
        }
        let mut bytes = order.to_string().into_bytes();
        bytes.push(0);
        self.browser.orders.write_all(&bytes).expect("the browser reads");
        loop {
            let mut bytes = Vec::new();
            self.browser.answers.read_until(0, &mut bytes).expect("the browser answers");
            assert_eq!(bytes.pop(), Some(0), "the browser has ended");
            let mut answer: Value = serde_json::from_slice(&bytes).expect("JSON");
            if answer["id"] == id {
                assert!(answer.get("error").is_none(), "{method}: {answer}");
                return answer["result"].take();
            }
            let is_error = match answer["method"].as_str() {
                Some("Runtime.exceptionThrown") => true,
                Some("Runtime.consoleAPICalled") => answer["params"]["type"] == "error",
                Some("Log.entryAdded") => answer["params"]["entry"]["level"] == "error",
                _ => false,
            };
            if is_error {
                self.errors.push(answer["params"].take());
            }
        }
    }

    /// The value of an expression, or of what it promises.
    pub fn value(&mut self, expression: &str) -> Value {
        let parameters =
            json!({ "expression": expression, "awaitPromise": true, "returnByValue": true });
        let mut answer = self.ask("Runtime.evaluate", parameters);
        assert!(answer.get("exceptionDetails").is_none(), "{expression}: {answer}");
        answer["result"]["value"].take()
    }

    /// Waits until an expression is true, and returns it.
    pub fn until(&mut self, expression: &str) -> Value {
        let text = json!(expression);
        self.value(&format!(
            "new Promise((done, failed) => {{
                const until = performance.now() + {PATIENCE};
                const look = () => {{
                    const value = {expression};
                    if (value) done(value);
                    else if (performance.now() > until) failed(new Error('never came true: ' + {text} + '\\n' + document.body.innerText));
                    else setTimeout(look, 5);
                }};
                look();
            }})"
        ))
    }

    /// Waits for an element, and clicks where its middle is, as a hand would.
    pub fn click(&mut self, selector: &str) {
        // A live page can move the element between aiming and clicking.
        let was_hit = (0..10).any(|_| self.try_click(selector));
        assert!(was_hit, "the click missed {selector}: it keeps moving, or is covered");
    }

    /// Returns whether the click has hit the element. Otherwise the page does not see it.
    fn try_click(&mut self, selector: &str) -> bool {
        let element = format!("document.querySelector({})", json!(selector));
        let place = self.until(&format!(
            "(element => {{
                if (!element) return;
                element.scrollIntoView({{ block: 'center', behavior: 'instant' }});
                window.wasHit = false;
                window.aiming = new AbortController();
                window.addEventListener('click', event => {{
                    window.wasHit = element.contains(event.target);
                    if (!wasHit) {{ event.preventDefault(); event.stopPropagation(); }}
                }}, {{ capture: true, once: true, signal: aiming.signal }});
                const {{ x, y, width, height }} = element.getBoundingClientRect();
                return [x + width / 2, y + height / 2];
            }})({element})"
        ));

        for kind in ["mousePressed", "mouseReleased"] {
            let event = json!({ "type": kind, "x": place[0], "y": place[1], "button": "left", "clickCount": 1 });
            self.ask("Input.dispatchMouseEvent", event);
        }
        self.value("aiming.abort(), wasHit") == true
    }

    /// Types text where the focus is.
    pub fn text(&mut self, text: &str) {
        self.ask("Input.insertText", json!({ "text": text }));
    }

    /// Presses `Enter` or `Tab`.
    pub fn key(&mut self, key: &str) {
        let code = if key == "Enter" { 13 } else { 9 };
        let text = if key == "Enter" { "\r" } else { "" };
        for kind in ["keyDown", "keyUp"] {
            let event = json!({ "type": kind, "key": key, "code": key, "windowsVirtualKeyCode": code, "text": text });
            self.ask("Input.dispatchKeyEvent", event);
        }
    }

    /// How large the window is, and whether the system is dark.
    pub fn set_viewport(&mut self, width: u32, height: u32, dark: bool) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600 });
        self.ask("Emulation.setDeviceMetricsOverride", size);
        let scheme = json!([{ "name": "prefers-color-scheme", "value": if dark { "dark" } else { "light" } }]);
        self.ask("Emulation.setEmulatedMedia", json!({ "features": scheme }));
    }

    /// Takes a picture, if somebody wants it, as soon as there is enough to see.
    pub fn picture(&mut self, name: &str, enough: &str) {
        let Ok(directory) = std::env::var("SCREENSHOTS") else { return };
        self.until(enough);
        let answer = self.ask("Page.captureScreenshot", json!({ "format": "png" }));
        let bytes = BASE64_STANDARD.decode(answer["data"].as_str().expect("text")).expect("Base64");
        let root = Path::new(env!("CARGO_MANIFEST_DIR"))
            .ancestors()
            .find(|it| it.join("Cargo.lock").exists());
        let path = root.expect("a workspace").join(directory).join(name);
        fs::write(path, bytes).expect("a directory");
    }

    /// What went wrong in the page, by its console.
    pub fn errors(&mut self) -> Vec<Value> {
        // What is under way comes before the answer.
        self.value("0");
        std::mem::take(&mut self.errors)
    }
}
