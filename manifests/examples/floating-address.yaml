# One address of a LAN that is always held by a machine with a working Ingress proxy.
#   1. On every machine: apt install keepalived
#   2. Below, set FLOATING_ADDRESS to an unused IPv4 address of the machines' subnet, outside the DHCP range.
#   3. flotilla apply -f floating-address.yaml --wait
# The machines elect the holder with VRRP, without the control plane or the agent. See docs/operations/site-address.md.
# In a command of a unit file, write $ as $$ and % as %%.
apiVersion: flotilla.dev/v1
kind: Unit
metadata: {name: floating-address.service}
spec:
  resources:
    requests: {cpu: 10m, memory: 16Mi}
  content: |
    [Unit]
    Description=Floating address for the Ingress (keepalived)
    StartLimitIntervalSec=0
    # At a shutdown, the address moves before the proxy stops.
    After=flotilla-ingress.service

    [Service]
    Environment=FLOATING_ADDRESS=CHANGE-ME

    Type=notify
    Restart=always
    RestartSec=5
    RuntimeDirectory=%N
    WorkingDirectory=%t/%N

    # keepalived.conf. ExecStart= defines its variables.
    StandardInputText=global_defs {
    StandardInputText=  vrrp_version 3
    StandardInputText=  vrrp_garp_master_refresh 30
    StandardInputText=  enable_script_security
    StandardInputText=  script_user root
    StandardInputText=}
    StandardInputText=vrrp_script proxy {
    StandardInputText=  script "/usr/bin/perl %t/%N/check-proxy"
    StandardInputText=  interval 2
    StandardInputText=  fall 2
    StandardInputText=  init_fail
    StandardInputText=}
    StandardInputText=vrrp_instance site {
    StandardInputText=  interface $INTERFACE
    StandardInputText=  virtual_router_id $ROUTER_ID
    # A machine that returns does not take the address back, which would break connections again.
    StandardInputText=  state BACKUP
    StandardInputText=  nopreempt
    StandardInputText=  virtual_ipaddress {
    # The label tells Flotilla that this is not the machine's own address.
    StandardInputText=    ${ADDRESS}/32 label floating
    StandardInputText=  }
    StandardInputText=  track_script {
    StandardInputText=    proxy
    StandardInputText=  }
    StandardInputText=}

    # The check: the proxy must respond to a command. A request would depend on an application, and appear in its logs.
    ExecStartPre=/bin/sh -c 'printf "%%s;\\n" >check-proxy \
      "use Socket" \
      "socket PROXY, AF_UNIX, SOCK_STREAM, 0" \
      "connect PROXY, pack_sockaddr_un q(/run/flotilla-ingress/admin.sock) or exit 1" \
      "syswrite PROXY, qq(show version\\n)" \
      "defined readline PROXY or exit 1"'

    # The proxy serves HTTPS only on the machine's own addresses, so nftables forwards port 443 to one.
    ExecStart=/bin/bash -ec '\
      fail() { echo "$$1" >&2; exit 1; }; \
      address=$$FLOATING_ADDRESS; \
      [[ $$address =~ ^([0-9]+[.]){3}[0-9]+$$ ]] || \
        fail "FLOATING_ADDRESS is $$address; set it to an unused IPv4 address of the LAN, and apply the Unit again"; \
      [[ -x /usr/sbin/keepalived ]] || fail "keepalived is not installed; run: apt install keepalived"; \
      read -r target route interface _ own _ <<<"$$(ip -oneline route get $$address)"; \
      [[ $$target != local ]] || fail "$$address belongs to this machine; choose an unused address"; \
      [[ $$route == dev ]] || fail "$$address is not in a subnet of this machine"; \
      for hook in prerouting output; do \
        nft "add table ip %N; \
          add chain ip %N $$hook { type nat hook $$hook priority -90; }; \
          add rule ip %N $$hook ip daddr $$address fib daddr type local tcp dport 443 dnat to $$own"; \
      done; \
      router_id=$$(( $${address##*.} %% 255 + 1 )); \
      printf "$$%%s\\n" ADDRESS=$$address INTERFACE=$$interface ROUTER_ID=$$router_id >keepalived.conf; \
      cat >>keepalived.conf; \
      exec /usr/sbin/keepalived --dont-fork --vrrp --log-console --no-syslog \
        --use-file $$PWD/keepalived.conf --pid $$PWD/keepalived.pid --vrrp_pid $$PWD/vrrp.pid'

    # A keepalived that was killed leaves the address behind.
    ExecStopPost=-/bin/sh -c 'exec 2>/dev/null; \
      ip -4 address flush label floating to "$$FLOATING_ADDRESS"; \
      nft delete table ip %N'

    [X-Fleet]
    Global=true
