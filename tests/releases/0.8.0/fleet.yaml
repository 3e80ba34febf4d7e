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
  early-rolling:
    path: /tmp/shoal-fixture/second.gguf
    replicas: 1
    context: 128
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
  late-adapter:
    path: /tmp/shoal-fixture/lora
    base: late-rolling
    tenant: late
    price: {input: 0.00, cached: 0.00, output: 0.00}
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
    rollout: {shadow: "5%", canary: "10%,50%", shadow_requests: 20, min_top1: "90%", max_gap: "0.2", step_s: 60, max_cost: "1.2"}
    price: {input: 0.25, cached: 0.0125, output: 1.50, pinned: 0.50, batch_discount: 50}
  late-offloaded:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    replicas_min: 1
    replicas_max: 4
    schedule: "Europe/Berlin mon-fri 08:00-18:00 2..4"
    engine: vllm
    kv_host_mib: 4096
    kv_offload: on
    on: ["gpu=h100"]
  late-passed:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    engine: vllm
    pass: chat
    layout: {dp: 4, nodes: 2}
    on: ["gpu=h100"]
  late-rolling:
    path: /tmp/shoal-fixture/second.gguf
    replicas: 1
    context: 128
  late-sharing:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 2
    engine: sglang
    kv_transfer: on
    on: ["gpu=h100"]
  late-sleeping:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 2
    keep_warm_s: 43200
    engine: sglang
    on: ["gpu=h100"]
  late-warm:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    keep_warm_s: 43200
    engine: vllm
    on: ["gpu=h100"]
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
  on-gpus:
    path: /tmp/shoal-fixture/first.gguf
    replicas: 1
    engine: vllm
    gpu_memory_mib: 8192
    layout: {tp: 2}
  sickly:
    path: /tmp/shoal-fixture/first.gguf
    replicas: 1
  tiny:
    path: /tmp/shoal-fixture/tiny.gguf
    replicas: 1
    price: {input: 100.00, cached: 10.00, output: 400.00}
tenants:
  batches:
    store_responses_s: 315360000
    keys:
      - hash: "77a0e6120225864207923fd5307105448551a63f734cb082bddc58428ef93730"
  default:
    keys:
      - label: "shoal up"
        hash: "f2654e4311034a92aa2fc975f524ef39a0df05503cf581cdddb4098b630e5ac7"
  early:
    ttft_ms: 4000
    fallback: on
    log_users: on
    weight: 3
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    per_model:
      tiny:
        budget: {total: 700.00, grace: 2.00}
        limits: {streams: 3}
    keys:
      - label: console
        hash: "09afb072cb9909b8988a2e1e3743fc35f0350a78061af82b110e71fc3f001def"
        scope: view
      - label: plain
        hash: "5b670345612195654325e4cb0073764acb278489c6d99c60fcd5e220345eacdb"
      - label: bound
        hash: "64adc6d8e4b03d0efac6f768dc2ac7f2c27b2086d6371af7c9ac39fbe0c83f3c"
        models: [tiny, early-model]
        expires: 2126-12-12T14:54:43Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
      - id: "74439e221a83"
        label: rotated
        hash: "4f8ca2f4b13bc4f415abc34aa2ec526f18479aa23766279c4206a5078c3d760c"
        tier: flex
  early-clinic:
    record_s: 86400
    within: "region=eu"
  early-legal:
    owner: api
    budget: {month: 200.00}
    members: [early-corp/legal]
    keys:
      - id: "8d977e40a342"
        label: nightly
        hash: "158d7ff126bf8c89ae71a06957ab0d6719fb55e3ac88a35854746808a692f2bb"
        owner: api
        budget: {day: 5.00}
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
    ttft_ms: 4000
    fallback: on
    log_users: on
    weight: 3
    budget: {month: 900.00, day: 90.50, total: 9000.00, tokens_month: 90000000, tokens_day: 9000000, tokens_total: 900000000, alert_url: "http://127.0.0.1:1/alerts/9"}
    limits: {requests: 900, tokens: 900000, streams: 9}
    per_model:
      tiny:
        budget: {total: 700.00, grace: 2.00}
        limits: {streams: 3}
    keys:
      - label: console
        hash: "63ef72bb26875e6675e51ae02767cd17bdd5de1041a3f8776b783cecd90ba17f"
        scope: view
      - label: bound
        hash: "b021a8c84c410e99fb8bde4fda5c46f468abc428a3313d6d605a6780fb362ed3"
        models: [tiny, late-model]
        expires: 2126-12-12T16:57:02Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
      - id: "cdc0d638a0eb"
        label: rotated
        hash: "6e295dd3298c9941840091d7eda3850e1ef24bf62411a5fdc218fa423af1cbd0"
        tier: flex
      - label: plain
        hash: "fdf926ea386753380d6ce584f31aaeeb0bd7f2890833a23ddfdf2923f73f57f3"
  late-clinic:
    record_s: 86400
    within: "region=eu"
  late-legal:
    owner: api
    budget: {month: 200.00}
    members: [late-corp/legal]
    keys:
      - id: "9937bb77c583"
        label: nightly
        hash: "8b59d0c69017d5b1b07c09e1977f6bf9d99b3be2e2755fd5367471fddbfb8d69"
        owner: api
        budget: {day: 5.00}
  late-team:
    members: [company/late]
    leads: [company/late-leads]
    each_person: {budget: {month: 50.00}, limits: {streams: 4}}
    keys:
      - label: job
        hash: "35abf9be381744c81490f2d36c2fd006a784fa73babd63227bdec5a9df1ff244"
        issuer: company
        claims: {"sub": "late-job"}
  unreported:
    keys:
      - hash: "3ee221812d876866b9ead4d1685d0e43765cd1013ded01b4f7c852a51f09a5ae"
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "region=eu", "late=yes"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}
issuers:
  company:
    url: "http://127.0.0.1:35237"
    audience: shoal
    groups: groups
    sign_in: "https://keys.example.com"
  early-corp:
    url: "http://127.0.0.1:35237/early"
    other_urls: ["https://early.example.com/v2"]
    audience: shoal
    other_audiences: ["api://shoal"]
    subject: [oid, sub]
    groups: groups
    keys: "{\"keys\": [{\"kid\": \"rsa\", \"kty\": \"RSA\", \"n\": \"0jaAAbjQQsZ_6navQB0rAhFl2AOpXk2qxVWgLGpOzpuIq7vBhvvzbs2jJKzTMf1btgQJBrd9Uwiszrak-RzvoCR50xq1QgW_BzuFZ5cTjAmIRioyGrQo5eyqaXyhv_--59iYu3S02rBGlQyMgusvFRGRsAhK3gaypaxiu3xazlJiF2ZbLSDgclHabPW6K14Zd8_9HKAzw0_N2zCKd4pMZZgP2dX5wamIpc_14o3j1ACVgOgHmM4dP_F70jv_kKEBYcfywp2qdXBlb5Hor--kCMq5RUNDkJff2MFG_EkQCqLJ9TOl3r8qjlJfrlQheG-RNFIba5_AnNSAytxn2yYqOw\", \"e\": \"AQAB\"}]}"
  early-jobs:
    url: "https://early.example.com/jobs"
    audience: shoal
    audience_claim: client_id
    keys: "{\"keys\": [{\"kid\": \"rsa\", \"kty\": \"RSA\", \"n\": \"0jaAAbjQQsZ_6navQB0rAhFl2AOpXk2qxVWgLGpOzpuIq7vBhvvzbs2jJKzTMf1btgQJBrd9Uwiszrak-RzvoCR50xq1QgW_BzuFZ5cTjAmIRioyGrQo5eyqaXyhv_--59iYu3S02rBGlQyMgusvFRGRsAhK3gaypaxiu3xazlJiF2ZbLSDgclHabPW6K14Zd8_9HKAzw0_N2zCKd4pMZZgP2dX5wamIpc_14o3j1ACVgOgHmM4dP_F70jv_kKEBYcfywp2qdXBlb5Hor--kCMq5RUNDkJff2MFG_EkQCqLJ9TOl3r8qjlJfrlQheG-RNFIba5_AnNSAytxn2yYqOw\", \"e\": \"AQAB\"}]}"
  late-corp:
    url: "http://127.0.0.1:35237/late"
    other_urls: ["https://late.example.com/v2"]
    audience: shoal
    other_audiences: ["api://shoal"]
    subject: [oid, sub]
    groups: groups
    keys: "{\"keys\": [{\"kid\": \"rsa\", \"kty\": \"RSA\", \"n\": \"0jaAAbjQQsZ_6navQB0rAhFl2AOpXk2qxVWgLGpOzpuIq7vBhvvzbs2jJKzTMf1btgQJBrd9Uwiszrak-RzvoCR50xq1QgW_BzuFZ5cTjAmIRioyGrQo5eyqaXyhv_--59iYu3S02rBGlQyMgusvFRGRsAhK3gaypaxiu3xazlJiF2ZbLSDgclHabPW6K14Zd8_9HKAzw0_N2zCKd4pMZZgP2dX5wamIpc_14o3j1ACVgOgHmM4dP_F70jv_kKEBYcfywp2qdXBlb5Hor--kCMq5RUNDkJff2MFG_EkQCqLJ9TOl3r8qjlJfrlQheG-RNFIba5_AnNSAytxn2yYqOw\", \"e\": \"AQAB\"}]}"
  late-jobs:
    url: "https://late.example.com/jobs"
    audience: shoal
    audience_claim: client_id
    keys: "{\"keys\": [{\"kid\": \"rsa\", \"kty\": \"RSA\", \"n\": \"0jaAAbjQQsZ_6navQB0rAhFl2AOpXk2qxVWgLGpOzpuIq7vBhvvzbs2jJKzTMf1btgQJBrd9Uwiszrak-RzvoCR50xq1QgW_BzuFZ5cTjAmIRioyGrQo5eyqaXyhv_--59iYu3S02rBGlQyMgusvFRGRsAhK3gaypaxiu3xazlJiF2ZbLSDgclHabPW6K14Zd8_9HKAzw0_N2zCKd4pMZZgP2dX5wamIpc_14o3j1ACVgOgHmM4dP_F70jv_kKEBYcfywp2qdXBlb5Hor--kCMq5RUNDkJff2MFG_EkQCqLJ9TOl3r8qjlJfrlQheG-RNFIba5_AnNSAytxn2yYqOw\", \"e\": \"AQAB\"}]}"
