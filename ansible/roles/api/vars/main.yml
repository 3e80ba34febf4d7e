---
api_credentials: /run/credentials/shoal-api.service
api_settings: >-
  {{ ({'client-secret-file': api_credentials ~ '/secret'} if api_client_secret else {})
  | combine({'listen': host_member.wildcard ~ ':8100',
  'tls-cert': api_credentials ~ '/tls', 'tls-key': api_credentials ~ '/tls'} if api_tls_pem else {})
  | combine({'plain-http': true} if api_stays_plain | bool else {}) }}

# The package's upgrade writes the word for a listener that exists. It stays for as long as that address does.
api_former: "{{ api_found.content | default('') | b64decode }}"
api_stays_plain: >-
  {{ not api_tls_pem and 'tls-cert' not in api_options and 'plain-http' not in api_options
  and 'plain-http = true' in api_former and 'listen = ' ~ api_options.listen | default('none') in api_former }}
api_name: "{{ host_member.names.operator }}-api"

# As host_operator, which is defined only inside the role host.
api_operator: >-
  {{ groups.coordinators | map('extract', hostvars) | selectattr('host_member', 'defined') | map(attribute='inventory_hostname')
  | first | default(groups.coordinators[0]) }}
