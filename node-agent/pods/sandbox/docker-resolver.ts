/**
 * Serves Docker's resolver address inside a pod. The pod's own nftables rules translate it to the cluster DNS server, so
 * no process is needed, and the rules go away with the sandbox.
 */
import { runOrThrow } from '../../../lib/os/command.ts'
import type { Sandbox } from '../engine.ts'
import { withNetworkNamespace } from '../network/links.ts'

export const DOCKER_RESOLVER = '127.0.0.11'

const TIMEOUT_MS = 30_000
/** The setting lets translated packets leave the loopback interface. It comes second, when the guard is in place. */
const SCRIPT = 'nft -f - && echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet'

/** Idempotent. The chain `guard` keeps the pod's loopback listeners private, which `route_localnet` would expose. */
export function redirectDockerResolver(sandbox: Sandbox, dnsAddress: string): Promise<unknown> {
  const rules = `table ip flotilla-dns
delete table ip flotilla-dns
table ip flotilla-dns {
  chain translate {
    type nat hook output priority -100
    ip daddr ${DOCKER_RESOLVER} meta l4proto { tcp, udp } th dport 53 dnat to ${dnsAddress}
  }
  chain masquerade-loopback {
    type nat hook postrouting priority 100
    ip saddr 127.0.0.0/8 ip daddr ${dnsAddress} masquerade
  }
  chain guard {
    type filter hook prerouting priority -300
    iifname != "lo" ip daddr 127.0.0.0/8 drop
    iifname != "lo" ip saddr 127.0.0.0/8 drop
  }
}
`
  return withNetworkNamespace(sandbox, (namespace) =>
    runOrThrow('nsenter', [`--net=${namespace}`, '--', 'sh', '-c', SCRIPT], { input: rules, timeoutMs: TIMEOUT_MS }),
  )
}
