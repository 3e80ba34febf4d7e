"""docs/reference/limits.md: the fixed maximums that users can reach, with the values of the code's constants."""

from __future__ import annotations

import math
import re
import sys

from docs.generate.markdown import document, sources, table

INTRODUCTION = """
These maximums are fixed at compile time. They are bounds, not tested cluster sizes; see [Benchmarks](../BENCHMARKS.md) for what has
been measured. `shoal plan` and `shoal apply` refuse a file that would exceed the maximums for models or tenants.
Some are lower until an [upgrade](../guides/operate/upgrade.md#format-levels-and-downgrades) is complete.
`shoal status` warns when a table of the replicated state is 80% full.
Adjustable limits are in [Settings](settings.md), and per-tenant limits in [Rate limits](../guides/tenants/rate-limits.md).
"""
# Section -> constant -> what it limits. The value of a text that begins with "Size" is in bytes.
LIMITS = {
    "Cluster": {
        "FSM_COORDINATORS_MAX": "Coordinators",
        "FSM_ROUTERS_MAX": "Routers",
        "FSM_NODES_MAX": "Nodes",
        "FSM_OPERATORS_MAX": "Operators",
        "FSM_TOKENS_MAX": "Unexpired join tokens",
        "FSM_REMOVED_KEYS_MAX": "Keys of removed members that no file or reusable token can restore; the oldest go first",
        "FSM_ROTATED_KEYS_MAX": "Rotated keys of members, likewise",
        "FSM_LEDGERS_MAX": "Usage journals, one per node and router boot; finished ones make room",
        "FSM_OUTCOMES_MAX": "Last commands that are recognized when they are repeated",
        "FSM_DEVICES_MAX": "GPUs per node",
        "LABELS_MAX": "Labels per node",
        "DEMANDS_MAX": "Pairs of a confined tenant and a model that placement follows",
        "PLACE_RULES_MAX": "Residency rules that placement follows for one model",
        "PLACE_NODE_REPLICAS_MAX": "Replicas per node",
        "SERVER_METRICS_BYTES_MAX": "Size of one server's page of metrics that its agent passes on",
        "NODE_SERVER_METRICS_BYTES_MAX": "Size of the series of all servers on an agent's page",
        "HOME_NODES_MAX": "Nodes of `shoal up`",
        "HOME_ROUTERS_MAX": "Routers of `shoal up`",
        "LOG_FILES_MAX": "Logs that `shoal logs` reads at once",
        "LOG_TAIL_BYTES": "Size of what it fetches of each",
        "ENGINE_LOG_BYTES_MAX": "Size of an engine's log file, without systemd",
        "UP_LOG_BYTES_MAX": "Size of a program's log file under `shoal up`",
        "SWEEP_KEEP_DAYS": "Days that a node keeps the logs of a replica that has left",
        "HOURS_ROWS_MAX": "Rows of node time (model and hour) that a node holds without a leader, before rows are merged",
        "FSM_EVENTS_MAX": "Events in `shoal events`",
        "FSM_SUBJECT_EVENTS_MAX": "Events of one replica, model or node",
        "HISTORY_RING_RECORDS": "Successful requests that a router keeps for `shoal requests`, and as many failed or slow ones",
        "FORMER_KEYS_MAX": "Expired and revoked keys that a router can name",
        "PREPAID_PREFIXES_MAX": "Pinned prefixes whose payment routers remember, each until its pin ends",
        "TALLY_ROUTER_ROWS": "Counts of recent requests by model, tenant and error, in a router",
        "TALLY_CLUSTER_ROWS": "Those counts in `shoal status`",
        "FSM_SNAPSHOT_BYTES_MAX": "Size of the replicated state",
        "FSM_HISTORY_MAX": "Revisions in `shoal history`",
        "FSM_AUDIT_MAX": "Entries in `shoal audit`",
        "FSM_AUDIT_BYTES_MAX": "Size of the audit log",
        "FSM_REFUSALS_MAX": "Refusals in it besides, and in `shoal audit --overflow`",
        "FSM_REFUSALS_BYTES_MAX": "Size of either",
        "YAML_BYTES_MAX": "Size of a fleet file",
        "RPC_ENTRY_BYTES_MAX": "Size of one transaction; a larger `shoal apply` uses several",
        "FSM_PAST_BYTES_MAX": "Size of what a transaction replaces, if it is to be reverted",
        "FSM_HISTORY_BYTES_MAX": "Size of the history",
    },
    "Models": {
        "CAPACITY_MODELS": "Models, including LoRA adapters",
        "FSM_FORMERS_MAX": "Former versions of all models, while changes roll",
        "CHAT_TEMPLATE_BYTES_MAX": "Size of a `--chat-template`",
        "QUARANTINE_MAX": "Suspected and quarantined requests that routers remember",
        "WORKING_SET_MAX": "Conversations that a replica counts, to tell whether its cache is full",
        "WORKING_SET_HOLDERS_MAX": "Tenants and keys among which one replica's cache is shared out",
        "ROLLOUT_CANARIES_MAX": "Canary steps of a rollout",
        "CAPACITY_REPLICAS": "Replicas of all models",
        "CAPACITY_STAGES": "Pipeline stages of all replicas",
        "FSM_REPLICA_STAGES_MAX": "Pipeline stages per replica",
        "SETTING_ALIASES_MAX": "Aliases per model",
        "CAPACITY_ALIAS_MODELS": "Models that share one alias",
        "SETTING_ARGUMENTS_MAX": "Engine arguments per model",
        "SETTING_ARGUMENTS_BYTES_MAX": "Size of a model's engine arguments",
        "SETTING_URLS_MAX": "URLs per model",
        "SHELL_SURVEYS_MAX": "New models that a node fetches or reads at once",
        "SHELL_LISTS_MAX": "Models that a node offers to others, those in use first",
        "SUMS_MAX": "Checksums that a node remembers; older files are read again",
        "HUB_FILES_MAX": "Files in a model's repository or folder",
        "HUB_LISTING_BYTES_MAX": "Size of a model's file list, about 120 bytes per file",
        "CAPACITY_MODEL_TEXTS": "Size of the paths, sources, file lists and engine arguments of all models",
        "JINJA_SOURCE_MAX": "Size of a chat template",
    },
    "Tenants": {
        "FSM_TENANTS_MAX": "Tenants",
        "CAPACITY_KEYS": "API keys; a key counts twice while it is being rotated",
        "CAPACITY_REVOKED": "Revoked secrets that no fleet file can restore; beyond that, the oldest is forgotten",
        "CAPACITY_ROTATED": "Rotated secrets, likewise",
        "CAPACITY_ISSUERS": "Identity providers",
        "CAPACITY_PEOPLE": "People who have signed in",
        "CAPACITY_BLOCKED": "Blocked subjects and addresses",
        "DENIALS_MAX": "Latest revocations and blocks that engines tell routers without a coordinator",
        "ADMIN_TENANT_KEYS_MAX": "Service keys of a tenant, beyond which its leads can add none",
        "ADMIN_CHANGES_MAX": "Changes a minute through one `shoal api`, by a person who is not an admin",
        "CAPACITY_KEYS_LEVEL_1": "API keys, at their lowest during an upgrade",
        "CAPACITY_KEY_MODELS": "Model names in the `--models` of all keys",
        "CAPACITY_KEY_MODELS_LEVEL_1": "Model names in all keys, at their lowest during an upgrade",
        "CAPACITY_BUDGETS": "Budgets",
        "CAPACITY_BUDGETS_LEVEL_1": "Budgets, at their lowest during an upgrade",
        "FSM_PURSES_MAX": "Budget leases of all routers, in this period and the last",
        "WALLET_PURSES_MAX": "Budget leases per router",
        "PURSE_STANDING_MAX": "Budgets of which a router holds a standing share, with up to 16 routers",
        "KEY_MODELS_MAX": "Model names in the `--models` of one key",
        "SHARES_OWNERS_MAX": "Tenants and keys with rate limits in use at one router at once; of further ones, each router takes an equal part",
        "FSM_ALERTS_MAX": "Budget alert URLs",
        "CAPACITY_ALLOWANCES": "Pairs of a tenant or key and a model with limits or budgets of its own",
        "FSM_USAGE_MAX": "Usage rows (key and model) in the coordinators' memory; further ones move to disk",
        "FSM_SEGMENTS_MAX": "Usage files of 16 MiB, which are kept for good; the last one grows without limit",
        "BOOK_BATCHES": "Batches of usage in a router's journal; older ones move to its folder `usage`",
        "BOOK_ROWS": "Rows in such a batch",
    },
    "Requests": {
        "TEXT_MODEL_IDS_MAX": "Tokens in a prompt, if the model's context allows",
        "JINJA_OUTPUT_MAX": "Size of a rendered chat",
        "JINJA_MEMORY_MAX": "Size of a chat template's values while it renders",
        "JINJA_STEPS_MAX": "Steps of a chat template, plus 8 times the square of the number of messages",
        "JINJA_CHAT_STEPS_MAX": "Steps of a chat template, for any number of messages",
        "WHOLE_BYTES_MAX": "Size of a response that is not streamed, or of all echoed prompts",
        "CENSUS_VALUES_MAX": "Objects, arrays, keys and strings in a body; also values in the arguments of its tool calls",
        "CENSUS_ITEMS_MAX": "Items of a body's arrays and objects, such as token IDs",
        "REQUEST_WINDOW_STREAMS": "Choices or inputs of a request that wait for a replica at once",
        "KEYED_TOKENS_MAX": "Prompt tokens of a request's choices for which the response cache is used",
        "IMAGE_BYTES_MAX": "Size of an image",
        "IMAGE_PIXELS_MAX": "Pixels of an image",
        "IMAGES_PIXELS_MAX": "Pixels of a request's images",
        "IMAGES_MAX": "Images in a request",
        "IMAGES_BYTES_MAX": "Size of a request's images",
        "IMAGES_CHOICES_BYTES_MAX": "Size of a request's images, times `n`",
        "PASSED_AUDIO_BYTES_MAX": "Size of a file to transcribe",
        "PASSED_BODY_BYTES_MAX": "Size of a passed request, as its server gets it",
        "OPENAI_N_MAX": "`n`",
        "OPENAI_BEST_OF_MAX": "`best_of`",
        "OPENAI_CHOICES_MAX": "Choices of all prompts, or embedding inputs",
        "OPENAI_DOCUMENTS_MAX": "Documents to rerank",
        "OPENAI_OTHER_MODELS_MAX": "Fallback `models`",
        "PINS_MARKS_MAX": "Pinned prefixes of one prompt",
        "PINS_TTL_S_MAX": "Seconds that a pin lasts",
        "PINS_TENANTS_MAX": "Tenants with pins on one replica",
        "OPENAI_STOPS_MAX": "Stop strings",
        "OPENAI_STOP_BYTES_MAX": "Size of a stop string",
        "OPENAI_STOP_IDS_MAX": "`stop_token_ids`",
        "OPENAI_BIASES_MAX": "Entries in `logit_bias`",
        "CHAT_TOP_MAX": "`top_logprobs` of a chat",
        "COMPLETION_TOP_MAX": "`logprobs` of a completion",
        "OPENAI_FIRST_TOKEN_MS_MAX": "`first_token_ms`",
        "API_TIMEOUT_MS_MAX": "`x-request-timeout-ms`",
        "ACCESS_USER_MAX": "Size of an end user in records and logs; the rest is cut",
        "ACCESS_ID_MAX": "Size of `x-request-id`",
        "EVENT_IDS_CHOICES_MAX": "Choices in a resumable stream",
        "KEEP_BYTES_MAX": "Size of the streams that an engine keeps for resumption",
    },
    "Stored responses": {
        "LOADED_RESPONSES_MAX": "Responses that one request may build on",
        "STORED_WAIT_S": "Time that a request waits for their folder",
    },
    "Batches": {
        "BATCH_LINES_MAX": "Requests in a batch",
        "BATCH_MODELS_MAX": "Models that a batch names",
        "BATCH_CUSTOM_ID_MAX": "Size of a `custom_id`",
        "BATCH_ERRORS_MAX": "Bad lines that a refused batch lists",
        "BATCHES_OPEN_MAX": "Unfinished batches per tenant",
        "TENANT_OBJECTS_MAX": "Files and batches per tenant; the oldest finished batches make room",
        "FINISHED_BATCHES_MIN": "Finished batches per tenant that never make room",
        "STORE_CLAIMS_MAX": "Unfinished batches per router; further ones wait",
        "READING_MAX": "Batches whose lines run at once on a router",
        "TENANT_READING_MAX": "Those of one tenant",
    },
    "Speculative decoding": {
        "PREDICTION_IDS_MAX": "Tokens of a `prediction` that are used",
        "DRAFT_COST_STREAMS_MAX": "Streams in a step that has drafts",
        "DRAFT_TENANTS_MAX": "Tenants whose earlier answers an engine drafts from",
        "DRAFT_HISTORY_TOKENS": "Tokens of a tenant's earlier answers",
        "DRAFTER_SLOTS": "Streams that a draft model serves at once",
        "DRAFTER_TOKENS": "Context of a draft model",
    },
    "Data sets, golden sets and traces": {
        "SOURCE_GIB_MAX": "GiB in a data set or trace, unpacked",
        "SOURCE_RECORD_BYTES_MAX": "Size of a plain text, or of one record of a data set or trace",
        "CORPUS_TOKENS_MAX": "Tokens of the texts of `shoal eval` or `shoal quantize`",
        "GOLDEN_BYTES_MAX": "Size of a golden set, unpacked",
        "GOLDEN_CASES_MAX": "Cases in a golden set",
        "TRACE_REQUESTS_MAX": "Requests in a trace",
        "TRACE_TOKENS_MAX": "Tokens of a prompt or an answer in a trace",
        "TABULAR_TITLE_ROWS_MAX": "Rows of a table that are searched for its header",
    },
    "Distillation": {
        "PROMPTS_MAX": "Prompts that `shoal distill` reads",
        "PROMPTS_FILE_BYTES_MAX": "Size of the prompts that are taken from one file",
        "RECORDING_BODY_BYTES_MAX": "Size of a request that is recorded",
        "RECORDER_TENANT_BYTES_MAX": "Size of a tenant's recordings at one router",
    },
    "LoRA adapters": {
        "ADAPTER_RANK_MAX": "Rank",
        "PLAN_ADAPTERS_MAX": "Adapters that a replica holds at once",
    },
    "Tools and structured output": {
        "OPENAI_AGENT_TOOLS_MAX": "Tools in a request",
        "OPENAI_TOOL_NAME_MAX": "Size of a tool's name",
        "TOOLCALL_CALLS_MAX": "Tool calls in a response",
        "GRAMMAR_SOURCE_MAX": "Size of a schema, pattern or grammar",
        "GRAMMAR_BYTES_MAX": "Size of a compiled grammar",
        "SCHEMA_NESTING_MAX": "Nesting depth of generated JSON",
        "CHOICES_MAX": "Strings in `guided_choice`",
        "EBNF_RULES_MAX": "Rules in a grammar",
        "MACHINE_WAYS_MAX": "Simultaneous parse states of an ambiguous pattern",
    },
    "HTTP": {
        "HTTP_HEAD_BYTES_MAX": "Size of a request's headers",
        "HTTP_HEADERS_MAX": "Header fields",
        "HTTP_TARGET_BYTES_MAX": "Size of a request's path and query",
        "HTTP2_STREAMS_MAX": "Concurrent requests per HTTP/2 connection",
        "HTTP2_RESETS_MAX": "HTTP/2 stream resets in 10 s",
        "HTTP2_CHATTER_MAX": "HTTP/2 control frames in 10 s",
        "HTTP2_CONTINUATIONS_MAX": "HTTP/2 CONTINUATION frames per request",
    },
    "Web console": {
        "CONSOLE_EVENTS_MAX": "Events in a list",
        "CONSOLE_TENANTS_MAX": "Tenants or keys in a list; its filter searches all",
    },
    "Monitoring": {
        "METRICS_SERIES_MAX": "Series per metric",
        "SCRAPE_PAGE_BYTES_MAX": "Size of `/metrics`",
        "TOTALS_MAX": "Pairs of tenant and model in `shoal_tokens_total` and `shoal_cost_total`; removed ones leave within five minutes",
        "BUDGETS_MAX": "Series of `shoal_budget_percent`",
        "STATUS_PROBLEMS_MAX": "Problems in `shoal status`, beyond which it shows three of each kind",
        "STATUS_MODELS_MAX": "Models in `shoal status` on a terminal, beyond which it shows half as many",
        "DEBUG_LOGS_MAX": "Programs and replicas whose logs `shoal debug` collects",
        "DEBUG_FILE_BYTES_MAX": "Size of each file in its archive",
        "DEBUG_BYTES_MAX": "Size of that archive, unpacked",
        "SPANS_MAX": "Spans per request",
        "TRACER_BYTES_MAX": "Size of the span buffer",
    },
}


def value(constant: str) -> int:
    """Of an enumerator that is a product of numbers and other enumerators, possibly shifted. One in a header wins."""
    definition = re.compile(rf"\b{constant} = ([^,}}]+)")
    by_path = {path: match[1] for path, source in sources().items() if constant in source and (match := definition.search(source))}
    found = [text for path, text in by_path.items() if path.endswith(".h")] or list(by_path.values())
    if len(set(found)) != 1:
        sys.exit(f"docs/generate/limits.py: {constant} has {len(set(found))} different definitions in the source; expected one")
    product, _, shift = found[0].partition("<<")
    factors = [factor.strip() for factor in product.split("*")]
    return math.prod(int(factor) if factor.isdigit() else value(factor) for factor in factors) << int(shift or 0)


def size(count: int) -> str:
    for unit, name in ((1 << 20, "MiB"), (1 << 10, "KiB")):
        if count % unit == 0:
            return f"{count // unit} {name}"
    return f"{count:,} bytes"


def page() -> str:
    blocks = []
    for title, limits in LIMITS.items():
        rows = [(text, size(value(constant)) if text.startswith("Size") else f"{value(constant):,}", f"`{constant}`")
                for constant, text in limits.items()]
        blocks += [f"## {title}", table(("Limit", "Maximum", "Constant"), rows)]
    return document("Limits", "the code's constants", INTRODUCTION, *blocks)
