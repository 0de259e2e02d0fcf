/**
 * Lets pod traffic through the iptables rules of Docker, ufw and the administrator. The rules must go into their tables,
 * because an accept in one table does not override a drop in another.
 */
import { isDeepStrictEqual } from 'node:util'
import { chainsIn, type SavedChain, type SavedChains } from '../../lib/firewall/iptables-save.ts'
import { runOrThrow, runToExit } from '../../lib/os/command.ts'
import type { Mesh } from './mesh.ts'
import { BRIDGE, DOCKER_BRIDGE, PROBE_LINK, PROBE_PORT, reservedAddresses, WIREGUARD_DEVICE } from './names.ts'
import { MASQUERADE_MARK, type Ranges } from './rules.ts'

const COMMENT = '-m comment --comment flotilla'
const UDP = '-p udp -m udp'
/** Docker reserves this chain for the rules of others. */
const DOCKER_USER = 'DOCKER-USER'
const OPTIONS = { timeoutMs: 30_000, maxOutputBytes: 64 * 1024 * 1024 }

/** Pods may open connections, and receive replies and what a host port or a Service forwards to them. */
const BRIDGE_RULES = [`-i ${BRIDGE}`, `-o ${BRIDGE} -m conntrack --ctstate RELATED,ESTABLISHED,DNAT`]
/** Docker 28 and later drop this traffic for their own bridges, whatever the chain's policy is. */
const ROUTED_TO_BRIDGE = `-o ${BRIDGE} -m conntrack ! --ctstate RELATED,ESTABLISHED,DNAT`

type Network = Pick<Mesh, 'ranges' | 'routes'>

/** The output of iptables-save; empty if iptables is not installed. */
export async function readIptables(tool = 'iptables'): Promise<string> {
  const { code, stdout } = await runToExit(`${tool}-save`, [], OPTIONS).catch((error: Error) => {
    if ((error.cause as NodeJS.ErrnoException | undefined)?.code !== 'ENOENT') throw error
    return { code: 1, stdout: '' }
  })
  return code === 0 ? stdout : ''
}

/** Adds and removes our rules in one transaction for each table. Resolves with the changes. */
export function syncAcceptRules(network: Network): Promise<readonly string[]> {
  return syncRules('iptables', (saved) => planAccepts(network, saved))
}

/** Opens WireGuard's port for IPv6 endpoints. Undefined closes it. */
export function syncIpv6Rules(port: number | undefined): Promise<readonly string[]> {
  return syncRules('ip6tables', (saved) => {
    const open = (chain: string, option: string) =>
      planTrailingRules(chainsIn(saved, 'filter'), chain, port ? [`${UDP} ${option} ${port}`] : [])
    return formatTransactions({ filter: [...open('INPUT', '--dport'), ...open('OUTPUT', '--sport')] })
  })
}

function syncRules(tool: string, plan: (saved: string) => string[]): Promise<readonly string[]> {
  const attempt = async (): Promise<readonly string[]> => {
    const lines = plan(await readIptables(tool))
    if (lines.length > 0)
      await runOrThrow(`${tool}-restore`, ['-w', '5', '--noflush'], { ...OPTIONS, input: `${lines.join('\n')}\n` })
    return lines.filter((line) => line.startsWith('-'))
  }
  return attempt().catch(attempt) // a firewall that is reloading changes the chains between the read and the write
}

/** The input for `iptables-restore --noflush`, given the output of iptables-save. Pure. */
export function planAccepts({ ranges, routes }: Network, saved: string): string[] {
  const [filter, raw] = [chainsIn(saved, 'filter'), chainsIn(saved, 'raw')]
  const routed = ranges?.isMasqueraded ? ranges : undefined
  // Without a tunnel, a peer's own connections and those that it masquerades come from its machine address.
  const peers = [...routes.values()].filter(({ via, onlink }) => via && !onlink).map(({ via }) => via)
  const fromPeers = routed ? peers.map((peer) => `-s ${peer} -d ${routed.own}`) : []
  const forward = routed && isFiltered(filter.get('FORWARD')) ? [...forwardRules(routed), ...fromPeers] : []
  const direct = routed && dropsDirectAccess(filter, raw) ? [...fromNetwork(routed), ...fromPeers] : []
  const hasDocker = filter.has(DOCKER_USER)
  const bridge = ranges ? BRIDGE_RULES : []
  const drops = [...(ranges ? isolationRules(filter) : []), ...(direct.length > 0 ? [ROUTED_TO_BRIDGE] : [])]
  return formatTransactions({
    filter: [
      ...(hasDocker
        ? planTrailingRules(filter, 'FORWARD', bridge, drops)
        : planLeadingRules(filter, 'FORWARD', isFiltered(filter.get('FORWARD')) ? [...forward, ...bridge] : [])),
      ...planLeadingRules(filter, DOCKER_USER, hasDocker ? forward : []),
      ...planTrailingRules(filter, 'INPUT', ranges ? inputRules(ranges, peers) : []),
      ...planTrailingRules(filter, 'OUTPUT', ranges ? outputRules(ranges) : []),
    ],
    raw: planLeadingRules(raw, 'PREROUTING', direct),
  })
}

function formatTransactions(changes: Readonly<Record<string, readonly string[]>>): string[] {
  return Object.entries(changes).flatMap(([table, lines]) =>
    lines.length > 0 ? [`*${table}`, ...lines, 'COMMIT'] : [],
  )
}

const isOurs = (rule: string): boolean => rule.includes(`${COMMENT} `)
const accepting = (match: string): string => `${match} ${COMMENT} -j ACCEPT`

function isFiltered(chain: SavedChain | undefined): boolean {
  return chain !== undefined && (chain.policy !== 'ACCEPT' || !chain.rules.every(isOurs))
}

/** Docker 28 and later drop packets that are routed to a container in the raw table, before DOCKER-USER. */
function dropsDirectAccess(filter: SavedChains, raw: SavedChains): boolean {
  const rules = raw.get('PREROUTING')?.rules ?? []
  return filter.has('DOCKER-FORWARD') || rules.some((rule) => rule.includes(`! -i ${BRIDGE} `))
}

/** Missing rules go to the top. Existing ones stay where they are, so an administrator can put a rule above them. */
function planLeadingRules(chains: SavedChains, name: string, matches: readonly string[]): string[] {
  const wanted = new Set(matches.map(accepting))
  const present = new Set(chains.get(name)?.rules.filter(isOurs))
  return [
    ...[...present].filter((rule) => !wanted.has(rule)).map((rule) => `-D ${name} ${rule}`),
    ...[...wanted].filter((rule) => !present.has(rule)).map((rule) => `-I ${name} ${rule}`),
  ]
}

/** These override only the chain's default: they follow the administrator's rules, which may close a port to pods. */
function planTrailingRules(
  chains: SavedChains,
  name: string,
  matches: readonly string[],
  drops: readonly string[] = [],
): string[] {
  const chain = chains.get(name)
  if (chain === undefined) return []
  const others = chain.rules.filter((rule) => !isOurs(rule))
  const last = others.findIndex((rule) => /^-j (?:DROP|REJECT|ufw6?-after-(?:input|output|forward))\b/.test(rule))
  const at = last === -1 ? others.length : last
  const accepts = chain.policy !== 'ACCEPT' || last !== -1 ? matches.map(accepting) : []
  const wanted = [...drops.map((match) => `${match} ${COMMENT} -j DROP`), ...accepts]
  if (isDeepStrictEqual(chain.rules, others.toSpliced(at, 0, ...wanted))) return []
  return [
    ...chain.rules.filter(isOurs).map((rule) => `-D ${name} ${rule}`),
    ...wanted.map((rule, index) => `-I ${name} ${at + index + 1} ${rule}`),
  ]
}

/** Like the containers of any other Docker network, pods reach those on Docker's bridges only at published ports. */
function isolationRules(filter: SavedChains): string[] {
  const rules = [...filter.values()].flatMap((chain) => chain.rules.filter((rule) => !isOurs(rule)))
  const bridges = new Set(rules.flatMap((rule) => /^-o (\S+) -j DOCKER$/.exec(rule)?.[1] ?? []))
  return [...bridges]
    .filter((name) => name !== BRIDGE)
    .toSorted()
    .map((name) => `-i ${BRIDGE} -o ${name}`)
}

/** Local pods reach their machine. Other machines and their pods reach its gateway address, where its units are. */
function inputRules({ own, all, docker, services, wireguard }: Ranges, peers: readonly string[]): string[] {
  const toGateway = `-m conntrack --ctorigdst ${reservedAddresses(own).gateway}`
  const sources = [...all, ...peers.toSorted()]
  // Docker's DNS setting also applies to its user-defined networks.
  const containers =
    docker === undefined ? [] : [`-s ${docker} -i ${DOCKER_BRIDGE}`, `-d ${services.dnsAddress} -i br-+`]
  const tunnel = wireguard
    ? [`${UDP} --dport ${wireguard.port}`, `-i ${WIREGUARD_DEVICE} ${UDP} --dport ${PROBE_PORT}`]
    : []
  return [
    `-i ${BRIDGE}`,
    `-i ${PROBE_LINK}`,
    ...containers,
    ...sources.map((source) => `-s ${source} ${toGateway}`),
    ...tunnel,
  ]
}

function outputRules({ all, wireguard }: Ranges): string[] {
  return [...all.map((range) => `-d ${range}`), ...(wireguard ? [`${UDP} --sport ${wireguard.port}`] : [])]
}

function fromNetwork({ own, all }: Ranges): string[] {
  return all.map((range) => `-s ${range} -d ${own}`)
}

function forwardRules(ranges: Ranges): string[] {
  const mark = `0x${MASQUERADE_MARK.toString(16)}`
  return [
    // From a node port to an endpoint: the first packet, then all others in both directions.
    `-m mark --mark ${mark}/${mark}`,
    '-m conntrack --ctstate DNAT -m conntrack --ctstate SNAT',
    ...fromNetwork(ranges),
    ...(ranges.wireguard ? [`-i ${WIREGUARD_DEVICE} -o ${WIREGUARD_DEVICE}`] : []), // relayed traffic
    ...ranges.all.flatMap((range) => [
      `-s ${ranges.own} -d ${range}`,
      // From outside, through a Service that preserves the client's address.
      `-d ${range} -m conntrack --ctstate DNAT`,
      `-s ${range} -m conntrack --ctstate DNAT`,
    ]),
  ]
}
