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
  early-rolling:
    path: /tmp/shoal-fixture/second.gguf
    replicas: 1
    context: 128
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
    rollout: {shadow: "5%", canary: "10%,50%", shadow_requests: 20, min_top1: "90%", max_gap: "0.2", step_s: 60}
    price: {input: 0.25, cached: 0.0125, output: 1.50, pinned: 0.50, batch_discount: 50}
  late-passed:
    path: /models/late/tiny.gguf
    from: /tmp/shoal-fixture/source
    replicas: 1
    engine: vllm
    pass: chat
    layout: {dp: 4, nodes: 2}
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
        hash: "3f9cc36c066531c49977cd806302ef84013cc82058f8dd0bc15b5e0cf38dae43"
        scope: view
      - id: "433339b7cd77"
        label: rotated
        hash: "7c06c90a743c2621f1abac7a68204d7131ef57a4ba5119e82a8fdc2e26fd4ae9"
        tier: flex
      - label: bound
        hash: "4c245826a345e5deeb71f7cad6f21b3f6aa06617c1e5f56616794dd2d7d4ac12"
        models: [tiny, early-model]
        expires: 2126-12-10T07:49:29Z
        tier: priority
        budget: {month: 400.00, day: 40.50, total: 4000.00, tokens_month: 40000000, tokens_day: 4000000, tokens_total: 400000000, alert_url: "http://127.0.0.1:1/alerts/4"}
        limits: {requests: 400, tokens: 400000, streams: 4}
      - label: plain
        hash: "b9cefdb5933b1b74b91be728c28657433bf1089e0d5a1767e98ad1b582670e99"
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
        hash: "828cc946fcc2777ab1b42d31686f40e069264f0fcc3eec82e9856f6347155253"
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
    keys:
      - id: "1473253fc628"
        label: rotated
        hash: "515e1f983ca6473aba8c756045d3457bde72deb8f37f2bc80679e76227e6fb34"
        tier: flex
      - label: bound
        hash: "64bdf6d5b6985edb5de07307d99688ddf09d0852ad0cc0b574069e230622a0d0"
        models: [tiny, late-model]
        expires: 2126-12-10T09:51:51Z
        tier: priority
      - label: revoked
        hash: "a944021fa4a4be40f1d21435a029561fe63c9ff973b180e35dfde2e7dfd8424b"
      - label: plain
        hash: "c5c04fa5dc47050b13a43b975c65d6e6b3c3e6a0b40f5e3482b337a0c8c03ffc"
nodes:
  n1:
    price: 2.10
    labels: ["early=yes", "region=eu", "late=yes"]
    copies: 2
defaults:
  budget: {alert_url: "http://127.0.0.1:1/alerts"}
issuers:
  company:
    url: "http://127.0.0.1:46575"
    audience: shoal
    groups: groups
    sign_in: "https://keys.example.com"
  early-corp:
    url: "http://127.0.0.1:46575/early"
    other_urls: ["https://early.example.com/v2"]
    audience: shoal
    other_audiences: ["api://shoal"]
    subject: [oid, sub]
    groups: groups
    keys: "{\"keys\": [{\"kid\": \"rsa\", \"kty\": \"RSA\", \"n\": \"4xFFGwcjKKHQcElkzWTfXh30YBQsCOVuUrRFstp__og9_ey-n-AgNAAdCLB9Ef24mEGxsC2nt7MMKsfjZ7piH5giWE0GtjsOWDXAggFP3wev6XpNyuke1Go7nOR-0dFcyZFE5jep0tYHw5HI-9FFZS8zrObllb2ZcSMRdDPvu58T0G8R2UwIm_hpyfIukYv7wcLGjwmcDsVKfVao41aJnZqOlRwfZsE-DioxsSkOTR2fXlg9mfjammhMvveKCgfCv_Np9lK0uMoJMGlxGJo-mVX_xlNsZ3SbpfN3E8DDSZMRXQEEKB1B1ue7jAZb7HbFDVjXsywxhR2sTFcAK6En6w\", \"e\": \"AQAB\"}]}"
  early-jobs:
    url: "https://early.example.com/jobs"
    audience: shoal
    audience_claim: client_id
    keys: "{\"keys\": [{\"kid\": \"rsa\", \"kty\": \"RSA\", \"n\": \"4xFFGwcjKKHQcElkzWTfXh30YBQsCOVuUrRFstp__og9_ey-n-AgNAAdCLB9Ef24mEGxsC2nt7MMKsfjZ7piH5giWE0GtjsOWDXAggFP3wev6XpNyuke1Go7nOR-0dFcyZFE5jep0tYHw5HI-9FFZS8zrObllb2ZcSMRdDPvu58T0G8R2UwIm_hpyfIukYv7wcLGjwmcDsVKfVao41aJnZqOlRwfZsE-DioxsSkOTR2fXlg9mfjammhMvveKCgfCv_Np9lK0uMoJMGlxGJo-mVX_xlNsZ3SbpfN3E8DDSZMRXQEEKB1B1ue7jAZb7HbFDVjXsywxhR2sTFcAK6En6w\", \"e\": \"AQAB\"}]}"