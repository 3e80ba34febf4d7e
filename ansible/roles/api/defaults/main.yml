---
api_options: {}
api_client_secret: ""
api_tls_pem: ""
