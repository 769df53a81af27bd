"""The shipped alert rules and dashboard, against promtool and a control plane's real metrics.

Run alone, it tests the rules. Other scenarios import the helpers.
"""

import re
import urllib.request
from pathlib import Path

from harness import finish, run
from region import *
from alerts import RULES, run_rule_tests

SHIPPED = Path(__file__).resolve().parents[3] / "deploy/monitoring"
DASHBOARD = SHIPPED / "grafana-dashboard.json"
MINUTES = 35
# All is well from minute 0 on. Each value is promtool's notation for a series without its length.
HEALTHY = {
    'up{job="strongroom"}': "1+0",
    "strongroom_hsm_up": "1+0",
    "strongroom_hsm_serving": "1+0",
    "strongroom_hsm_cluster_active": "1+0",
    "strongroom_hsm_has_majority": "1+0",
    "strongroom_hsm_members_unreachable": "0+0",
    "strongroom_hsm_member_lag_entries": "1000+0",
    "strongroom_hsm_term": "7+0",
    "strongroom_hsm_cluster_key_unsigned": "0+0",
    "strongroom_hsm_last_backup_timestamp_seconds": "1+0",
    "strongroom_hsm_disk_bytes": "100+0",
    "strongroom_hsm_disk_free_bytes": "10+0",
    "strongroom_hsm_disk_write_seconds": "0.02+0",
    "strongroom_hsm_audit_log_bytes": "70+0",
    "strongroom_hsm_audit_log_bytes_max": "100+0",
    "strongroom_hsm_locked_users": "0+0",
    "strongroom_hsm_limit_used": "79+0",
    "strongroom_hsm_limit_max": "100+0",
    "strongroom_gateway_connections": "79+0",
    "strongroom_gateway_connections_max": "100+0",
    "strongroom_hsm_requests_total": "0+6000",
    "strongroom_hsm_request_errors_total": "0+60",
    "strongroom_hsm_request_duration_seconds_count": "0+6000",
    "strongroom_hsm_request_duration_seconds_sum": "0+6",
    "strongroom_hsm_certificate_expiry_timestamp_seconds": f"{32 * 86400}+0",
    "strongroom_server_claimed": "1+0",
    "strongroom_server_hsm_restarts_total": "9+0",
    "strongroom_server_task_failing": "0+0",
    "strongroom_gateway_up": "1+0",
    "strongroom_server_backup_exposure_seconds": "3600+0",
    "strongroom_server_backups_missing": "0+0",
    "strongroom_server_backups_on_own_disk": "0+0",
    "strongroom_server_diverged_clusters": "0+0",
    "strongroom_server_last_drill_timestamp_seconds": "1+0",
}
OF_SERVERS = {name for name in HEALTHY if name.startswith(("strongroom_server_", "strongroom_gateway_"))}
# What differs, the one alert that must fire then, and after how many minutes that is checked.
CASES = [
    ({}, None, 25 * 60),
    ({}, "BackupTooOld", 28 * 60),
    ({'up{job="strongroom"}': "0+0"}, "TargetDown", MINUTES),
    ({"strongroom_hsm_up": "0+0"}, "HsmDown", MINUTES),
    ({"strongroom_hsm_up": "0+0"}, None, 1),
    ({"strongroom_hsm_serving": "0+0"}, "HsmNotServing", MINUTES),
    ({"strongroom_gateway_up": "0+0"}, "GatewayDown", MINUTES),
    ({"strongroom_hsm_has_majority": "0+0"}, "NoMajority", 2),
    ({"strongroom_hsm_members_unreachable": "1+0"}, "MemberUnreachable", MINUTES),
    ({"strongroom_hsm_member_lag_entries": "1001+0"}, "MemberLagging", MINUTES),
    ({"strongroom_hsm_term": "7+1"}, "FrequentElections", MINUTES),
    ({"strongroom_hsm_cluster_key_unsigned": "1+0"}, "ClusterKeyUnsigned", MINUTES),
    ({"strongroom_hsm_last_backup_timestamp_seconds": "0+0"}, "NoBackup", 28 * 60),
    ({"strongroom_hsm_last_backup_timestamp_seconds": "0+0", "strongroom_hsm_cluster_active": "0+0"}, None, 120),
    ({"strongroom_hsm_disk_free_bytes": "9+0"}, "DiskAlmostFull", MINUTES),
    ({"strongroom_hsm_disk_write_seconds": "0.1+0"}, "DiskSlow", MINUTES),
    ({"strongroom_hsm_audit_log_bytes": "71+0"}, "AuditLogAlmostFull", MINUTES),
    ({"strongroom_hsm_limit_used": "80+0"}, "LimitNear", MINUTES),
    ({"strongroom_gateway_connections": "80+0"}, "LimitNear", MINUTES),
    ({"strongroom_hsm_request_errors_total": "0+1200"}, "RequestsFailing", MINUTES),
    ({"strongroom_hsm_request_duration_seconds_sum": "0+1200"}, "RequestsSlow", MINUTES),
    ({"strongroom_hsm_locked_users": "1+0"}, "UserLocked", 1),
    ({"strongroom_hsm_certificate_expiry_timestamp_seconds": f"{29 * 86400}+0"}, "CertificateExpiring", 120),
    ({"strongroom_server_claimed": "0+0"}, "ServerUnclaimed", MINUTES),
    ({"strongroom_server_hsm_restarts_total": "9+1"}, "HsmRestarting", MINUTES),
    ({"strongroom_server_task_failing": "1+0"}, "ServerTaskFailing", MINUTES),
    ({"strongroom_hsm_replica_mismatch": "1+0"}, "ReplicaMismatch", 6),
    ({'strongroom_server_task_failing{task="seal"}': "1+0"}, "SealFailing", 6),
    ({'strongroom_server_task_failing{task="backup"}': "1+0"}, "BackupFailing", 6),
    ({"strongroom_server_backup_exposure_seconds": "3601+0"}, "ChangesNotBackedUp", MINUTES),
    ({"strongroom_server_backups_missing": "1+0"}, "BackupsMissing", MINUTES),
    ({"strongroom_server_backups_on_own_disk": "1+0"}, "BackupsOnOwnDisk", MINUTES),
    ({"strongroom_server_diverged_clusters": "1+0"}, "ClusterDiverged", MINUTES),
    ({"strongroom_server_last_drill_timestamp_seconds": f"{-101 * 86400}+0"}, "DrillOverdue", 25 * 60),
]


def scrape():
    token = Path(DIR, "region/control/metrics-token").read_text()
    request = urllib.request.Request(f"http://{LISTEN}/metrics", headers={"Authorization": f"Bearer {token}"})
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).read().decode()


def metric(name, cluster):
    """A metric's values for the HSMs of a cluster, in rising order."""
    series = rf'^strongroom_hsm_{name}{{cluster_id="{cluster}".*}} (\S+)$'
    return sorted(float(value) for value in re.findall(series, scrape(), re.M))


def check_real_metrics():
    """Prometheus accepts a scrape, and it has a value for each metric that rules, dashboard and manual name."""
    text = scrape()
    run("promtool", "check", "metrics", input=text)
    exported = set(re.findall(r"^(strongroom_\w+){", text, re.M))
    named = set(re.findall(r"strongroom_\w+", RULES.read_text() + DASHBOARD.read_text()))
    assert named - exported == OF_SERVERS, named - exported
    manual = (SHIPPED / "../../docs/manual/operate/monitoring.md").read_text()
    families = re.findall(r"^# TYPE strongroom_hsm_(\w+)", text, re.M)
    assert [name for name in families if f"`{name}`" not in manual] == []


def rule_test(changes, alert, minutes, step):
    labelled = lambda name: name if "{" in name else name + '{cluster_id="c",hsm_id="h"}'
    series = [{"series": labelled(name), "values": f"{values}x{minutes // step}"} for name, values in (HEALTHY | changes).items()]
    firing = [{"labels": f'{{alertname="Strongroom{alert}"}}', "value": 1}] if alert else []
    return {"name": f"{alert} {changes}", "interval": f"{step}m", "input_series": series, "promql_expr_test": [
        {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": f"{minutes}m", "exp_samples": firing}]}


def check_rules():
    run("promtool", "check", "rules", str(RULES))
    names = re.findall(r"alert: Strongroom(\w+)", RULES.read_text())
    assert sorted(names) == sorted({alert for _, alert, _ in CASES if alert}), "each rule needs a case"
    assert RULES.read_text().count(" cure: ") == len(names), "each rule names its cure"
    # Cases of a whole day are evaluated once an hour, to save time.
    for step in (1, 60):
        run_rule_tests([rule_test(*case, step) for case in CASES if (case[2] > MINUTES) == (step > 1)], step)


def check_dashboard_queries():
    """promtool parses them as recording rules."""
    queries = [target["expr"] for panel in json.loads(DASHBOARD.read_text())["panels"] for target in panel["targets"]]
    rules = [{"record": f"q{n}", "expr": query.replace("$__rate_interval", "1m")} for n, query in enumerate(queries)]
    file = Path(DIR, "queries.json")
    file.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    run("promtool", "check", "rules", str(file))


if __name__ == "__main__":
    check_rules()
    check_dashboard_queries()
    finish("monitoring")
