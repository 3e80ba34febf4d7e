issuers:
  company: {url: "https://id.example.com", audience: shoal, groups: groups}
models:
  contracts: {path: /m.gguf, tenants: [search], retires: 2031-03-01}
tenants:
  search:
    members: [company/search]
    each_person: {budget: {month: 50}, limits: {streams: 2}}
    keys:
      - {label: indexer, issuer: company, claims: {sub: indexer}}
