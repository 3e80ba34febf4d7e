models:
  early-adapter:
    path: /tmp/shoal-fixture/lora
    base: early-rolling
    tenant: early
    price: {input: 0.00, cached: 0.00, output: 0.00}
  early-foreign:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    replicas_min: 1
    replicas_max: 3
    engine: vllm
    engine_args: ["--max-num-seqs=64"]
    engine_env: ["VLLM_USE_DEEP_GEMM=1"]
    memory_mib: 4096
    gpu_memory_mib: 8192
    kv_transfer: on
    kv_host_mib: 2048
    image_tokens: 900
    on: ["gpu=h100"]
  early-model:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 3
    ttft_ms: 3000
    shrink_after_s: 420
    idle_s: 3600
    priority: 2
    stall_s: 40
    layout: {tp: 2, pp: 2}
    roles: {prefill: 1, decode: 2}
    pool_tokens: 4096
    context: 128
    kv_type: int8
    step_ms: 250
    speculation: off
    adapter_mib: 64
    chat_template: deepseek-v4
    client_specials: tokens
    tool_calls: hermes
    reasoning: think
    request_defaults: "{\"temperature\":0.5}"
    embedding_pipeline: legacy
    aliases: [early-alias, shared]
    retires: "2126-03-01"
    weight: 9
    route_by_quality: [shared]
    fallback: tiny
    keep_answers_s: 600
    pin_share: "10%"
    hedge: on
    probes: off
    on: ["gpu=h100", "zone=b"]
    spread: rack
    keep_room: on
    roll_share: "30%"
    start_limit_s: 2700
    rollout: {shadow: "5%", canary: "10%,50%", shadow_requests: 20, min_top1: "90%", max_gap: "0.2", step_s: 60}
    price: {input: 0.25, cached: 0.0125, output: 1.50, pinned: 0.50, batch_discount: 50}
  early-rolling:
    path: /tmp/shoal-fixture/second.gguf
    replicas: 1
    context: 128
  early-wide:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    engine: vllm
    engine_build: nightly
    layout: {tp: 2, dp: 4}
    tenants: [early]
    on: ["gpu=h100"]
    price: {input: 0.50, output: 2.00}
  late-foreign:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    replicas_min: 1
    replicas_max: 3
    engine: vllm
    engine_args: ["--max-num-seqs=64"]
    engine_env: ["VLLM_USE_DEEP_GEMM=1"]
    memory_mib: 4096
    gpu_memory_mib: 8192
    kv_transfer: on
    kv_host_mib: 2048
    image_tokens: 900
    on: ["gpu=h100"]
  late-model:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 3
    ttft_ms: 3000
    shrink_after_s: 420
    idle_s: 3600
    priority: 2
    stall_s: 40
    layout: {tp: 2, pp: 2}
    roles: {prefill: 1, decode: 2}
    pool_tokens: 4096
    context: 128
    kv_type: int8
    step_ms: 250
    speculation: off
    adapter_mib: 64
    chat_template: deepseek-v4
    client_specials: tokens
    tool_calls: hermes
    reasoning: think
    request_defaults: "{\"temperature\":0.5}"
    embedding_pipeline: legacy
    aliases: [late-alias, shared]
    retires: "2126-03-01"
    weight: 9
    route_by_quality: [shared]
    fallback: tiny
    keep_answers_s: 600
    pin_share: "10%"
    hedge: on
    probes: off
    on: ["gpu=h100", "zone=b"]
    spread: rack
    keep_room: on
    roll_share: "30%"
    start_limit_s: 2700
    rollout: {shadow: "5%", canary: "10%,50%", shadow_requests: 20, min_top1: "90%", max_gap: "0.2", step_s: 60}
    price: {input: 0.25, cached: 0.0125, output: 1.50, pinned: 0.50, batch_discount: 50}
  late-wide:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    engine: vllm
    engine_build: nightly
    layout: {tp: 2, dp: 4}
    tenants: [late]
    on: ["gpu=h100"]
    price: {input: 0.50, output: 2.00}
  tiny:
    path: /tmp/shoal-fixture/tiny.gguf
    replicas: 1
    price: {input: 100.00, cached: 10.00, output: 400.00}
tenants:
  default:
    keys:
      - label: "shoal up"
        hash: "dafb086eb63d5c5c142c51e9388e0efe8ecf4425dc115b0c002fee206b799bed"
  early:
    ttft_ms: 4000
    fallback: on
    log_users: on
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    per_model:
      tiny:
        budget: {total: 700.00, grace: 2.00}
        limits: {streams: 3}
    keys:
      - label: bound
        hash: "22b54ba5353189d2c3d702ac99b79ee2a127a82f6197aee17d040301eb92434e"
        models: [tiny, early-model]
        expires: 2126-12-09T02:23:19Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
      - id: "76b170b197c4"
        label: rotated
        hash: "f901549174271455e249364a3cac8a48e832ced97f03376c48516f3dc1abbb7f"
        tier: flex
      - label: plain
        hash: "d44661f5fd3887bd2b4e9785181c394d4a1b9608b7cd480ae0a0531cc6cd3ba5"
      - label: console
        hash: "fedd2580c396988f239aa068190923a23ac9269971a53126c2d30901cbeaf7fc"
        scope: view
  early-clinic:
    record_s: 86400
    within: "region=eu"
  early-team:
    members: [company/early]
    leads: [company/early-leads]
    each_person: {budget: {month: 50.00}, limits: {streams: 4}}
    keys:
      - label: job
        hash: "4c220a68cbcfc03211ad99871eea169f1eafb12a7345b122ba1c11918502a971"
        issuer: company
        claims: {"sub": "early-job"}
  late:
    keys:
      - label: plain
        hash: "13913b7a1d9a4844a02450fba4f9a75b840bc2b6abf1752514adefd622aa9818"
      - label: bound
        hash: "1ca698118748dcb4e3fcd7a943c2843b25154391cd620eb0f3feebf9ac351f36"
        models: [tiny, late-model]
        expires: 2126-12-09T04:25:35Z
        tier: priority
      - label: revoked
        hash: "a0b57a954c1e248d77f51c43dfebc79718ac8593346f23a76dd6cb458fde693d"
      - id: "b2c7e581ea2d"
        label: rotated
        hash: "cc516855a5913433e83abcbf7ef51041e461b4dded247f2f0399612c2824a6ea"
        tier: flex
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "region=eu", "late=yes"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}
issuers:
  company:
    url: "http://127.0.0.1:40261"
    audience: shoal
    groups: groups
    sign_in: "https://keys.example.com"