---
argument_specs:
  main:
    short_description: Sign-in and the admin API, on hosts of the group api, which must also be in another group
    options:
      api_options:
        type: dict
        default: {}
        description: >-
          Options of C(shoal api --help). It needs C(issuer), C(client-id), C(url) and C(router-url).
      api_client_secret:
        type: str
        default: ""
        description: Secret of its client at the provider, unless that is a public client.
      api_tls_pem:
        type: str
        default: ""
        description: >-
          Certificate chain and private key, as PEM text. With them it serves HTTPS on port 8100; without, HTTP on loopback, or with
          C(plain-http) at another C(listen).
