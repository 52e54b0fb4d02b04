//! A real S3 server: SeaweedFS, whose binary the variable `WEED` names.

use super::judge::Outages;
use serde_json::json;
use std::{env, fs, net::TcpStream};
use vsr_test_support::{
    Directory, Process, certificates::with_authority, command, free_ports, http, until,
};

pub(super) const BUCKET: &str = "shop";
pub(super) const ACCESS_KEY: &str = "ACCESSKEYOFTHESHOP";
pub(super) const SECRET_KEY: &str = "secret-key-of-the-shop";

/// Each has a port for HTTP, and the next one for gRPC.
const SERVICES: [&str; 4] = ["s3", "filer", "master", "volume"];

pub(super) struct Seaweed {
    server: Option<Process>,
    directory: Directory,
    first_port: u16,
    outages: u32,
}

impl Seaweed {
    /// Starts a server that has the bucket, and a user who may not create another.
    pub(super) fn start() -> Self {
        let directory = Directory::default();
        let user = json!({
            "name": "shop",
            "actions": ["Read", "Write", "List"],
            "credentials": [{ "accessKey": ACCESS_KEY, "secretKey": SECRET_KEY }],
        });
        directory.write("users.json", json!({ "identities": [user] }).to_string());
        fs::create_dir(directory.join("data")).unwrap();

        let (authority, [server]) = with_authority(["127.0.0.1"]);
        directory.write("ca.pem", authority);
        directory.write("server.pem", server);

        let mut seaweed = Self { server: None, directory, first_port: free_ports(9), outages: 0 };
        seaweed.launch();
        seaweed
    }

    fn filer_port(&self) -> u16 {
        self.first_port + 2
    }

    fn https_port(&self) -> u16 {
        self.first_port + 8
    }

    fn launch(&mut self) {
        let ports: String = (SERVICES.iter().zip((self.first_port..).step_by(2)))
            .map(|(name, port)| format!(" -{name}.port={port} -{name}.port.grpc={}", port + 1))
            .collect();
        let line = format!(
            "server -dir=data -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false {ports}
             -master.volumeSizeLimitMB=100 -volume.max=30 -volume.minFreeSpace=0 -filer.localSocket=filer.sock
             -s3 -s3.config=users.json -s3.localSocket=s3.sock -s3.port.iceberg=0
             -s3.port.https={} -s3.cert.file=server.pem -s3.key.file=server.pem",
            self.https_port()
        );

        // It would take credentials and other settings from the environment.
        let binary = env::var_os("WEED").expect("WEED names the binary of SeaweedFS");
        let mut command = command(binary, &line, &self.directory);
        self.server = Some(Process::spawn(command.env_clear(), &self.directory));

        // This needs a volume, and creates the bucket.
        until(|| self.write("ready", "ready"));
        for port in [self.first_port, self.https_port()] {
            until(|| TcpStream::connect(("127.0.0.1", port)).map_err(|_| self.log()));
        }
    }

    fn server(&mut self) -> &mut Process {
        self.server.as_mut().expect("it was launched")
    }

    fn log(&self) -> String {
        self.server.as_ref().map(Process::output).unwrap_or_default()
    }

    /// Writes an object through the filer, which needs no signature.
    pub(super) fn write(&self, name: &str, content: &str) -> Result<(), String> {
        let request = format!(
            "PUT /buckets/{BUCKET}/{name} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{content}",
            content.len()
        );

        // The server takes ten seconds to close a connection, so this reads only the head.
        let answer = http(("127.0.0.1", self.filer_port()), &request, Some("\r\n\r\n"));
        let answer = answer.map_err(|_| self.log())?;
        answer.starts_with("HTTP/1.1 201").then_some(()).ok_or(answer)
    }

    /// Returns the variables of a client that uses HTTP.
    pub(super) fn over_http(&self) -> String {
        variables(&format!("http://127.0.0.1:{}", self.first_port))
    }

    /// Returns the variables of a client that uses HTTPS, and trusts the server's CA.
    pub(super) fn over_https(&self) -> String {
        let variables = variables(&format!("https://127.0.0.1:{}", self.https_port()));
        format!("{variables} SSL_CERT_FILE={}", self.directory.join("ca.pem").display())
    }

    /// Returns whether a text is in the files that have the contents of the objects.
    pub(super) fn stores(&self, text: &str) -> bool {
        let files = fs::read_dir(self.directory.join("data")).unwrap();
        let files = files.map(|file| file.unwrap().path());
        let mut volumes = files.filter(|path| path.extension().is_some_and(|kind| kind == "dat"));

        volumes.any(|path| String::from_utf8_lossy(&fs::read(path).unwrap()).contains(text))
    }
}

/// The blank ones override those of the developer's shell.
fn variables(endpoint: &str) -> String {
    format!(
        "AWS_ENDPOINT_URL={endpoint} AWS_ACCESS_KEY_ID={ACCESS_KEY} AWS_SECRET_ACCESS_KEY={SECRET_KEY}
         AWS_ENDPOINT_URL_S3= AWS_SESSION_TOKEN= AWS_REGION= AWS_DEFAULT_REGION= NO_PROXY=127.0.0.1"
    )
}

impl Outages for Seaweed {
    /// A killed server refuses connections. A suspended one lets requests time out, and carries them out later.
    fn fail_during(&mut self, meanwhile: impl FnOnce()) {
        self.outages += 1;

        if self.outages % 2 == 1 {
            self.server().kill();
            meanwhile();
            self.launch();
        } else {
            self.server().signal(&["STOP"]);
            meanwhile();
            self.server().signal(&["CONT"]);
        }
    }
}
