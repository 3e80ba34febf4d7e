---
api_credentials: /run/credentials/shoal-api.service
api_settings: >-
  {{ ({'client-secret-file': api_credentials ~ '/secret'} if api_client_secret else {})
  | combine({'listen': host_member.wildcard ~ ':8100',
  'tls-cert': api_credentials ~ '/tls', 'tls-key': api_credentials ~ '/tls'} if api_tls_pem else {}) }}
api_name: "{{ host_member.names.operator }}-api"

# As host_operator, which is defined only inside the role host.
api_operator: >-
  {{ groups.coordinators | map('extract', hostvars) | selectattr('host_member', 'defined') | map(attribute='inventory_hostname')
  | first | default(groups.coordinators[0]) }}
