models:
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
    wait_limit_ms: 90000
    pauses: off
    scale_for_flex: off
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
  early-passed:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    engine: vllm
    pass: chat
    layout: {dp: 4, nodes: 2}
    on: ["gpu=h100"]
  early-warm:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    keep_warm_s: 43200
    engine: vllm
    on: ["gpu=h100"]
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
  tiny:
    path: /tmp/shoal-fixture/tiny.gguf
    replicas: 1
    price: {input: 100.00, cached: 10.00, output: 400.00}
tenants:
  default:
    keys:
      - label: "shoal up"
        hash: "4bd2db855e07c65432386a0478ef1f2ab043586c4bed6072adac62b60ecf4a63"
  early:
    keys:
      - id: "433339b7cd77"
        label: rotated
        hash: "7c06c90a743c2621f1abac7a68204d7131ef57a4ba5119e82a8fdc2e26fd4ae9"
        tier: flex
      - label: bound
        hash: "4c245826a345e5deeb71f7cad6f21b3f6aa06617c1e5f56616794dd2d7d4ac12"
        models: [tiny, early-model]
        expires: 2126-12-10T07:49:29Z
        tier: priority
      - label: revoked
        hash: "6e704e2bb21074507595b979b600fe50afa006f1106aea9670c27f83eb1f7b7a"
      - label: plain
        hash: "b9cefdb5933b1b74b91be728c28657433bf1089e0d5a1767e98ad1b582670e99"
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "region=eu"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}