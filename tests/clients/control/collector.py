"""The HSMs' metrics, sent to an OpenTelemetry collector that checks the protocol strictly.

Environment, beside that of region.py: OTLP, a Python with the protocol's messages.
"""

import http.server
import threading

from harness import finish, run, wait_for
from region import *

PARSE = """
import sys
from google.protobuf.json_format import Parse
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
told = Parse(sys.stdin.read(), ExportMetricsServiceRequest())
for hsm in told.resource_metrics:
    ids = {each.key: each.value.string_value for each in hsm.resource.attributes}
    for metric in hsm.scope_metrics[0].metrics:
        data = getattr(metric, metric.WhichOneof("data"))
        assert len({str(point.attributes) for point in data.data_points}) == len(data.data_points), metric.name
        for point in data.data_points:
            value = point.count if metric.HasField("histogram") else point.as_double
            print(ids["hsm_id"], metric.name, metric.WhichOneof("data"), value)
"""
ANSWER = b'{"partialSuccess": {"rejectedDataPoints": "3", "errorMessage": "too old"}}'
arrived = []


class Collector(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        arrived.append((self.path, self.headers["content-type"], self.headers["x-tenant"], body))
        self.send_response(200)
        self.send_header("content-length", str(len(ANSWER)))
        self.end_headers()
        self.wfile.write(ANSWER)

    def log_message(self, *_):
        pass


host, end = LISTEN.split(":")[0].rsplit(".", 1)
server = http.server.ThreadingHTTPServer((f"{host}.{int(end) + 1}", 4318), Collector)
threading.Thread(target=server.serve_forever, daemon=True).start()
write_region_file(otlp={
    "endpoint": f"http://{server.server_address[0]}:4318", "headers": {"x-tenant": "payments"}, "every_seconds": 1})
control = Control()
try:
    api = client()
    cluster = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS)["Cluster"]["ClusterId"]
    until_state(api, cluster, "UNINITIALIZED")
    api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[0])
    hsm, = until_hsms(api, cluster, 1)
    told = wait_for("what is measured", lambda: [each for each in arrived if "cpu_seconds" in each[3]])
    path, kind, tenant, body = told[0]
    assert (path, kind, tenant) == ("/v1/metrics", "application/json", "payments"), told[0][:3]
    lines = run(os.environ["OTLP"], "-c", PARSE, input=body).splitlines()
    assert f"{hsm['HsmId']} strongroom.hsm.up gauge 1.0" in lines, lines
    assert any(line.split()[1:3] == ["strongroom.hsm.cpu_seconds", "sum"] for line in lines), lines
    assert any(line.split()[1:3] == ["strongroom.hsm.request.duration", "histogram"] for line in lines), lines
    wait_for("the collector's complaint", lambda: 'rejected 3 data points (partialSuccess): "too old"' in logged())
    control.stop()
finally:
    control.kill()
    end_all()
finish("collector")
