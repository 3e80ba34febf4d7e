#!/usr/bin/env python3
"""Writes the dashboards for Grafana beside this file: fleet.json, model.json, node.json, cost.json and quality.json.

Run it after a change; with --check it writes nothing, and fails where a file is not what it would write. Each panel is a
title, a unit, and its series: legend, expression. $__rate_interval is Grafana's, $model and $node are what is chosen
above the panels.
"""

from __future__ import annotations

import json
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).resolve().parent
COLUMNS, WIDTH, HEIGHT = 3, 8, 7
SOURCE = {"type": "prometheus", "uid": "${source}"}


@dataclass(frozen=True)
class Panel:
    title: str
    unit: str
    series: dict[str, str]
    signed: bool = False  # below 0, too
    description: str = ""
    single: bool = False  # one figure instead of a graph


@dataclass(frozen=True)
class Dashboard:
    title: str
    rows: dict[str, list[Panel]]
    choice: tuple[str, str] | None = None  # the variable, and where its values come from


def rate(counter: str, by: str = "", where: str = "") -> str:
    total = f"sum by ({by})" if by else "sum"
    return f"{total} (rate({counter}{where}[$__rate_interval]))"


def quantile(share: float, histogram: str, by: str = "", where: str = "") -> str:
    labels = ", ".join(filter(None, (by, "le")))
    return f"histogram_quantile({share}, sum by ({labels}) (rate({histogram}_bucket{where}[$__rate_interval])))"


def spread(histogram: str, by: str = "", where: str = "") -> dict[str, str]:
    name = f"{{{{{by}}}}} " if by else ""
    return {f"{name}median": quantile(0.5, histogram, by, where), f"{name}p95": quantile(0.95, histogram, by, where)}


CACHED = "Cached tokens are part of the input."
FLEET = Dashboard("shoal: the fleet", {
    "Now": [
        Panel("Requests per second", "reqps", {"all": rate("shoal_model_requests_total")}, single=True),
        Panel("Server errors", "percentunit",
              {"5xx": rate("shoal_model_requests_total", where='{code=~"5.."}') + " / " + rate("shoal_model_requests_total")}, single=True),
        Panel("TTFT, p95", "s", {"p95": quantile(0.95, "shoal_model_ttft_seconds")}, single=True),
    ],
    "Traffic and latency": [
        Panel("Requests", "reqps", {"{{model}}": rate("shoal_model_requests_total", "model")}),
        Panel("Responses by HTTP status", "reqps", {"{{code}}": rate("shoal_model_requests_total", "code")}),
        Panel("Time to first token (TTFT)", "s", spread("shoal_model_ttft_seconds", "model")),
        Panel("Inter-token latency (ITL)", "s", spread("shoal_itl_seconds")),
        Panel("Wait for a slot, p90", "s", {"{{model}} {{tier}}": quantile(0.9, "shoal_wait_seconds", "model, tier")}),
        Panel("Tokens per second", "short", {"{{type}}": rate("shoal_tokens_total", "type")}, description=CACHED),
    ],
    "Replicas": [
        Panel("Replicas", "short", {"{{model}} {{state}}": "max by (model, state) (shoal_replicas)",
                                    "{{model}} wanted": "max by (model) (shoal_replicas_wanted)"}),
        Panel("Open and queued requests", "short", {"open": "sum(shoal_open_streams)",
                                                     "waiting, {{tier}}": "sum by (tier) (shoal_waiting_requests)"}),
        Panel("KV blocks in use", "percentunit",
              {"{{replica}}": "shoal_engine_kv_blocks_used / shoal_engine_kv_blocks"}),
        Panel("Stream resubmissions per second", "short", {"{{why}}": rate("shoal_resubmissions_total", "why")}),
        Panel("Engine restarts per hour", "short",
              {"{{instance}} {{why}}": "sum by (instance, why) (increase(shoal_engine_restarts_total[1h]))"}),
        Panel("Tokens per second by engine", "short", {"{{replica}}": "shoal_engine_tokens_per_second"}),
        Panel("Sick replicas", "short", {"{{replica}} {{cause}}": "max by (replica, cause) (shoal_replica_sick) or on () vector(0)"}),
        Panel("Pauses per minute", "short", {"pauses": "60 * " + rate("shoal_streams_paused_total")},
              description="Streams that gave their slot on a full replica to another request."),
        Panel("Requests held in routers", "short", {"{{reason}}": "sum by (reason) (shoal_streams_held)"},
              description="The replicas' batches are full, or other conversations fill the KV caches."),
    ],
    "Coordinators": [
        Panel("Leader", "short", {"{{instance}}": "shoal_raft_leading"}),
        Panel("Reachable voters", "short", {"{{instance}}": "shoal_raft_voters_heard", "all": "max(shoal_raft_voters)"}),
        Panel("Raft apply lag", "short",
              {"{{instance}}": "shoal_raft_commit_index - shoal_raft_applied_index"}),
        Panel("Raft log sync time, p99", "s", {"{{instance}}": quantile(0.99, "shoal_raft_sync_seconds", "instance")}),
        Panel("Nodes", "short", {"{{state}}": "max by (state) (shoal_nodes)"}),
        Panel("Free disk space", "percentunit", {"{{instance}}": "shoal_disk_free_bytes / shoal_disk_bytes"}),
    ],
    "Programs": [
        Panel("Programs up", "short", {"{{role}}": 'sum by (role) (up{job="shoal"})'}),
        Panel("Memory by program", "bytes", {"{{instance}}": 'process_resident_memory_bytes{job="shoal"}',
                                             "{{instance}} {{replica}}": "shoal_engine_memory_bytes"},
              description="Replicas on one machine may share their weights, which then count for each."),
        Panel("CPU usage by program", "short",
              {"{{instance}}": 'rate(process_cpu_seconds_total{job="shoal"}[$__rate_interval])',
               "{{instance}} {{replica}}": "rate(shoal_engine_cpu_seconds_total[$__rate_interval])"}, description="In cores."),
        Panel("Versions", "short", {"{{version}}": "count by (version) (shoal_build_info)"}),
    ],
})

OF_MODEL, OF_ITS_REPLICAS = '{model="$model"}', '{replica=~"$model/.*"}'
MODEL = Dashboard("shoal: a model", {
    "Traffic and latency": [
        Panel("Responses by HTTP status", "reqps", {"{{code}}": rate("shoal_model_requests_total", "code", OF_MODEL)}),
        Panel("Time to first token (TTFT)", "s", spread("shoal_model_ttft_seconds", where=OF_MODEL)),
        Panel("Wait for a slot", "s", spread("shoal_wait_seconds", "tier", where=OF_MODEL)),
        Panel("Tokens per second", "short", {"{{type}}": rate("shoal_tokens_total", "type", OF_MODEL)}, description=CACHED),
        Panel("Prefix cache hit rate", "percentunit", {
            "cached": rate("shoal_tokens_total", where='{model="$model", type="cached"}') + " / "
                      + rate("shoal_tokens_total", where='{model="$model", type="input"}')}),
        Panel("Tokens per second by tenant", "short",
              {"{{tenant}}": rate("shoal_tokens_total", "tenant", '{model="$model", type!="cached"}')}, description="Input and output."),
    ],
    "Replicas": [
        Panel("Replicas", "short", {"{{state}}": f"max by (state) (shoal_replicas{OF_MODEL})",
                                    "wanted": f"max(shoal_replicas_wanted{OF_MODEL})",
                                    "needed": f"max(shoal_replicas_needed{OF_MODEL})"}),
        Panel("Running streams", "short", {"{{replica}}": f"shoal_engine_streams_running{OF_ITS_REPLICAS}"}),
        Panel("Streams queued in the engine", "short",
              {"{{replica}}": f"shoal_engine_streams_waiting{OF_ITS_REPLICAS}"}),
        Panel("Tokens per second", "short", {"{{replica}}": f"shoal_engine_tokens_per_second{OF_ITS_REPLICAS}"}),
        Panel("KV blocks in use", "percentunit", {
            "{{replica}}": f"shoal_engine_kv_blocks_used{OF_ITS_REPLICAS} / shoal_engine_kv_blocks{OF_ITS_REPLICAS}"}),
        Panel("KV blocks in the prefix cache", "short", {
            "{{replica}}": f"max by (replica) (shoal_replica_blocks_cached{OF_ITS_REPLICAS})",
            "{{replica}}, tier": f"shoal_engine_tier_blocks_used{OF_ITS_REPLICAS}"}),
    ],
}, ("model", "label_values(shoal_replicas_wanted, model)"))

OF_NODE = '{instance="$node"}'
NODE = Dashboard("shoal: a node", {
    "Machine": [
        Panel("Memory", "bytes", {"all": f"shoal_node_machine_memory_bytes{OF_NODE}", "free": f"shoal_node_memory_free_bytes{OF_NODE}",
                                  "for this node's engines": f"shoal_node_memory_bytes{OF_NODE}"}),
        Panel("Disk", "bytes", {"all": f"shoal_disk_bytes{OF_NODE}", "free": f"shoal_disk_free_bytes{OF_NODE}"}),
        Panel("Preflight checks", "short", {"{{level}}": f"shoal_node_checks{OF_NODE}"}),
        Panel("Clock offset from the leader", "s", {"offset": f"shoal_node_clock_offset_seconds{OF_NODE}"}, signed=True),
        Panel("Time since the leader responded", "s", {"contact": f"shoal_node_contact_age_seconds{OF_NODE}"}),
    ],
    "Engines": [
        Panel("Engines", "short", {"{{state}}": f"shoal_engines{OF_NODE}"}),
        Panel("Restarts per hour", "short", {"{{why}}": f"increase(shoal_engine_restarts_total{OF_NODE}[1h])"}),
        Panel("Running streams", "short", {"{{replica}}": f"shoal_engine_streams_running{OF_NODE}"}),
        Panel("Tokens per second", "short", {"{{replica}}": f"shoal_engine_tokens_per_second{OF_NODE}"}),
        Panel("KV blocks in use", "percentunit",
              {"{{replica}}": f"shoal_engine_kv_blocks_used{OF_NODE} / shoal_engine_kv_blocks{OF_NODE}"}),
        Panel("KV offload tier in use", "percentunit",
              {"{{replica}}": f"shoal_engine_tier_blocks_used{OF_NODE} / (shoal_engine_tier_blocks{OF_NODE} > 0)"}),
        Panel("KV blocks restored from the offload tier, per second", "short",
              {"{{replica}}": f"rate(shoal_engine_tier_fetched_total{OF_NODE}[$__rate_interval])"}),
    ],
    "GPUs": [
        Panel("Utilisation", "percentunit", {"{{gpu}}": f"shoal_gpu_busy_ratio{OF_NODE}"}),
        Panel("Memory in use", "percentunit",
              {"{{gpu}}": f"shoal_gpu_memory_used_bytes{OF_NODE} / shoal_gpu_memory_bytes{OF_NODE}"}),
        Panel("Temperature", "celsius", {"{{gpu}}": f"shoal_gpu_temperature_celsius{OF_NODE}"}),
        Panel("Power", "watt", {"{{gpu}}": f"shoal_gpu_power_watts{OF_NODE}"}),
    ],
}, ("node", "label_values(shoal_node_cores, instance)"))

COST = Dashboard("shoal: cost by tenant", {
    "Spending, in the currency of the prices": [
        Panel("Cost per hour, by tenant", "short", {"{{tenant}}": "sum by (tenant) (increase(shoal_cost_total[1h]))"}),
        Panel("Cost per hour, by model", "short", {"{{model}}": "sum by (model) (increase(shoal_cost_total[1h]))"}),
        Panel("Budgets spent", "percentunit", {"{{owner}} {{budget}}": "max by (owner, budget) (shoal_budget_used_ratio)"},
              description="Spending against the limit, in each budget's current window."),
        Panel("Budget alert thresholds reached", "percent", {"{{owner}} {{budget}}": "max by (owner, budget) (shoal_budget_percent)"}),
        Panel("Node cost and tenant spending per hour", "short", {
            "nodes": "sum(max by (node) (shoal_node_hour_price))", "tenants": "sum(increase(shoal_cost_total[1h]))"}),
    ],
    "Usage": [
        Panel("Input tokens per hour", "short",
              {"{{tenant}}": 'sum by (tenant) (increase(shoal_tokens_total{type="input"}[1h]))'}),
        Panel("Output tokens per hour", "short",
              {"{{tenant}}": 'sum by (tenant) (increase(shoal_tokens_total{type="output"}[1h]))'}),
        Panel("Share of input served from cache", "percentunit", {
            "{{tenant}}": rate("shoal_tokens_total", "tenant", '{type="cached"}') + " / "
                          + rate("shoal_tokens_total", "tenant", '{type="input"}')}),
    ],
})


def signal_share(signal: str) -> dict[str, str]:
    return {"{{model}} {{version}}": rate("shoal_version_signals_total", "model, version", f'{{signal="{signal}"}}') + " / "
                                     + rate("shoal_version_requests_total", "model, version")}


SIGNALS = {"error": "Errors", "length": "Answers cut by length", "loop": "Loops", "empty": "Empty answers",
           "invalid_call": "Invalid tool calls", "invalid_json": "Invalid JSON", "feedback": "Negative feedback"}
QUALITY = Dashboard("shoal: quality and targets", {
    "Signals, as a share of each version's requests": [
        Panel("Requests by version", "reqps", {"{{model}} {{version}}": rate("shoal_version_requests_total", "model, version")}),
        *(Panel(title, "percentunit", signal_share(signal)) for signal, title in SIGNALS.items()),
        Panel("Demoted models", "short",
              {"{{model}} {{alias}}": "max by (model, alias) (shoal_model_demoted) or on () vector(0)"}),
    ],
    "TTFT targets": [
        Panel("SLO attainment, by tenant", "percentunit", {
            "{{tenant}}": rate("shoal_tenant_requests_in_time_total", "tenant") + " / " + rate("shoal_tenant_requests_total", "tenant")}),
        Panel("Error budget burn rate, last hour", "short", {"{{tenant}}": "(1 - tenant:shoal_in_time:ratio_1h) / 0.01"}),
        Panel("Fallbacks", "reqps",
              {"{{model}} {{fallback}}": rate("shoal_fallbacks_total", "model, fallback") + " or on () vector(0)"}),
    ],
})

DASHBOARDS = {"fleet": FLEET, "model": MODEL, "node": NODE, "cost": COST, "quality": QUALITY}


def panel_json(panel: Panel, place: dict[str, int]) -> dict[str, Any]:
    defaults: dict[str, Any] = {"unit": panel.unit} if panel.signed else {"unit": panel.unit, "min": 0}
    targets = [{"refId": chr(ord("A") + number), "expr": expression, "legendFormat": legend, "datasource": SOURCE}
               for number, (legend, expression) in enumerate(panel.series.items())]
    return {"type": "stat" if panel.single else "timeseries", "title": panel.title, "datasource": SOURCE, "gridPos": place,
            **({"description": panel.description} if panel.description else {}),
            "fieldConfig": {"defaults": defaults, "overrides": []}, "targets": targets}


def panels_json(dashboard: Dashboard) -> list[dict[str, Any]]:
    panels: list[dict[str, Any]] = []
    top = 0
    for title, row in dashboard.rows.items():
        panels.append({"type": "row", "title": title, "collapsed": False, "panels": [],
                       "gridPos": {"x": 0, "y": top, "w": COLUMNS * WIDTH, "h": 1}})
        for number, panel in enumerate(row):
            panels.append(panel_json(panel, {"x": number % COLUMNS * WIDTH, "y": top + 1 + number // COLUMNS * HEIGHT,
                                             "w": WIDTH, "h": HEIGHT}))
        top += 1 + (len(row) + COLUMNS - 1) // COLUMNS * HEIGHT
    return [{"id": number, **panel} for number, panel in enumerate(panels, 1)]


def written(name: str, dashboard: Dashboard) -> str:
    """The file's text, a line for each panel."""
    variables: list[dict[str, Any]] = [{"name": "source", "label": "Prometheus", "type": "datasource", "query": "prometheus"}]
    if dashboard.choice is not None:
        variable, values = dashboard.choice
        variables.append({"name": variable, "type": "query", "datasource": SOURCE, "query": values, "refresh": 2, "sort": 1})
    head = {"uid": f"shoal-{name}", "title": dashboard.title, "tags": ["shoal"], "schemaVersion": 38, "editable": True,
            "refresh": "30s", "time": {"from": "now-3h", "to": "now"}, "templating": {"list": variables},
            "links": [{"type": "dashboards", "title": "shoal", "tags": ["shoal"], "keepTime": True}]}
    panels = ",\n    ".join(json.dumps(panel, ensure_ascii=False) for panel in panels_json(dashboard))
    return json.dumps(head, indent=2, ensure_ascii=False).removesuffix("\n}") + f',\n  "panels": [\n    {panels}\n  ]\n}}\n'


def main() -> int:
    outdated = []
    for name, dashboard in DASHBOARDS.items():
        path, text = FOLDER / f"{name}.json", written(name, dashboard)
        if not path.exists() or path.read_text(encoding="utf-8") != text:
            outdated.append(path.name)
            if "--check" not in sys.argv[1:]:
                path.write_text(text, encoding="utf-8")
    if "--check" in sys.argv[1:] and outdated:
        print(f"{', '.join(outdated)}: not as packaging/monitoring/dashboards.py writes them; run it")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
