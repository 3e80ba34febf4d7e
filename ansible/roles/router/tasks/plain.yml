---
# A router without a certificate needs router_plain_http, unless it or its fleet serves plain HTTP already.
- name: Read the router's present settings
  ansible.builtin.slurp:
    src: /etc/shoal/router.conf
  register: router_found
  failed_when: false

- name: Record whether it serves other machines without TLS
  ansible.builtin.set_fact:
    router_was_plain: >-
      {{ router_found.content | b64decode is search('(?m)^ *listen *=(?! *"?' ~ router_loopback ~ ')')
      and router_found.content | b64decode is not search('(?m)^ *tls-cert *=') }}
  when: router_found.content is defined

- name: Require a certificate or router_plain_http
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} would serve API keys and prompts without encryption. Set router_tls_pem, or router_plain_http: true if the
      network or a proxy protects them
  when: router_is_unasked | bool and not router_stays_plain | bool

- name: Report that it stays without TLS
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }} keeps serving without TLS, by plain-http in its router.conf. Set router_tls_pem, or confirm it with
      router_plain_http: true, which a rebuilt fleet needs
  when: router_is_unasked | bool

- name: Check that the installed router knows plain-http
  ansible.builtin.command: shoal-router --help
  register: router_help
  changed_when: false
  failed_when: false
  check_mode: false
  when: router_is_plain | bool
