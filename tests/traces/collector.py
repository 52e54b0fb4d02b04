"""Receives OTLP over HTTP on loopback, and prints each span as a line of JSON.

The arguments are the port and, for mutual TLS, a file with the CA and one with the certificate and its key.
With the header `x-reject`, the answer says that a span was rejected for that reason.
"""

import gzip
import json
import ssl
import sys
from collections.abc import Iterable, Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTracePartialSuccess,
    ExportTraceServiceRequest,
    ExportTraceServiceResponse,
)
from opentelemetry.proto.common.v1.common_pb2 import KeyValue
from opentelemetry.proto.trace.v1.trace_pb2 import Span, Status


def as_texts(attributes: Iterable[KeyValue]) -> dict[str, str]:
    return {pair.key: pair.value.string_value or str(pair.value.int_value) for pair in attributes}


def spans_in(body: bytes) -> Iterator[dict[str, object]]:
    for process in ExportTraceServiceRequest.FromString(body).resource_spans:
        for scope in process.scope_spans:
            for span in scope.spans:
                yield {
                    "name": span.name,
                    "kind": Span.SpanKind.Name(span.kind).removeprefix("SPAN_KIND_").lower(),
                    "trace": span.trace_id.hex(),
                    "id": span.span_id.hex(),
                    "parent": span.parent_span_id.hex(),
                    "links": [link.trace_id.hex() for link in span.links],
                    "has_failed": span.status.code == Status.STATUS_CODE_ERROR,
                    "attributes": as_texts(process.resource.attributes) | as_texts(span.attributes),
                    "whole": str(span),
                }


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path != "/v1/traces" or self.headers["Content-Type"] != "application/x-protobuf":
            self.send_error(404)
            return
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)

        for span in spans_in(body):
            print(json.dumps(span | {"headers": str(self.headers)}), flush=True)

        reason = self.headers["x-reject"]
        rejection = ExportTracePartialSuccess(rejected_spans=1, error_message=reason) if reason else None
        answer = ExportTraceServiceResponse(partial_success=rejection).SerializeToString()

        self.send_response(200)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)


def main(port: str, authority: str = "", identity: str = "") -> None:
    server = HTTPServer(("127.0.0.1", int(port)), Receiver)
    if authority:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.verify_mode = ssl.CERT_REQUIRED
        tls.load_verify_locations(authority)
        tls.load_cert_chain(identity)
        server.socket = tls.wrap_socket(server.socket, server_side=True)

    print("listening", flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
