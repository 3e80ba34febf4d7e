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
    rollout: {shadow: "5%", canary: "10%,50%", shadow_requests: 20, min_top1: "90%", max_gap: "0.2", step_s: 60, max_cost: "1.2"}
    price: {input: 0.25, cached: 0.0125, output: 1.50, pinned: 0.50, batch_discount: 50}
  early-offloaded:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    replicas_min: 1
    replicas_max: 4
    schedule: "Europe/Berlin mon-fri 08:00-18:00 2..4"
    engine: vllm
    kv_host_mib: 4096
    kv_offload: on
    on: ["gpu=h100"]
  early-passed:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    engine: vllm
    pass: chat
    layout: {dp: 4, nodes: 2}
    on: ["gpu=h100"]
  early-sharing:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 2
    engine: sglang
    kv_transfer: on
    on: ["gpu=h100"]
  early-sleeping:
    path: /models/early/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 2
    keep_warm_s: 43200
    engine: sglang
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
        hash: "f2654e4311034a92aa2fc975f524ef39a0df05503cf581cdddb4098b630e5ac7"
  early:
    keys:
      - label: plain
        hash: "5b670345612195654325e4cb0073764acb278489c6d99c60fcd5e220345eacdb"
      - label: bound
        hash: "64adc6d8e4b03d0efac6f768dc2ac7f2c27b2086d6371af7c9ac39fbe0c83f3c"
        models: [tiny, early-model]
        expires: 2126-12-12T14:54:43Z
        tier: priority
      - id: "74439e221a83"
        label: rotated
        hash: "4f8ca2f4b13bc4f415abc34aa2ec526f18479aa23766279c4206a5078c3d760c"
        tier: flex
      - label: revoked
        hash: "8fa8fc3a179ace8b1ef37a684ee2dfbae079789fb2520fb90a859f233e9228f7"
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "region=eu"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}