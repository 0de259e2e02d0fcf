/** Looks up names in the machine's own DNS records. Pure. */
import type { Answer } from 'dns-packet'
import { addressText, parseAddress } from '../../crds/subnet/ipv4-range.ts'
import { CLUSTER_DOMAIN, type DnsRecord, MACHINES_DOMAIN, qualifiedName, type Records } from './records.ts'

/** Short, because endpoints change often. */
const TTL_S = 5

export const RCODE = { NOERROR: 0, FORMERR: 1, SERVFAIL: 2, NXDOMAIN: 3, NOTIMP: 4, REFUSED: 5 } as const

export interface DnsZone {
  readonly records: Records
  /** Empty non-terminals: parent domains exist even without records of their own. */
  readonly parents: ReadonlySet<string>
}

export interface LookupResult {
  readonly rcode: number
  readonly answers: readonly Answer[]
  /** The SOA record of a negative response. */
  readonly authorities?: readonly Answer[]
  /** The addresses of SRV targets. */
  readonly additionals?: readonly Answer[]
  /** A CNAME target that must be resolved upstream. */
  readonly next?: string
}

/** Zones that are never forwarded. The third is the reverse zone of Service addresses. */
const DOMAINS = [CLUSTER_DOMAIN, MACHINES_DOMAIN, '96.10.in-addr.arpa']
const POD = new RegExp(`^(\\d+)-(\\d+)-(\\d+)-(\\d+)\\.[^.]+\\.pod\\.${CLUSTER_DOMAIN.replace('.', '\\.')}$`)
const SERVICES_SUFFIX = `.svc.${CLUSTER_DOMAIN}`
/** ExternalName Services can form a loop. */
const MAX_HOPS = 8

export function buildZone(records: Records): DnsZone {
  const parents = new Set<string>(DOMAINS)
  for (const [name, [first]] of records) {
    const start = first?.type === 'SRV' ? 0 : namespaceOffset(name)
    for (let at = name.indexOf('.', start); at >= 0; at = name.indexOf('.', at + 1)) parents.add(name.slice(at + 1))
  }
  return { records, parents }
}

/**
 * The position of the dot before the namespace in the name of a Service, endpoint or alias; otherwise 0. The parents of
 * an alias must not exist: musl ends its search at a name without addresses, so the alias `api.example.com` would hide
 * `example.com` from the namespace's pods.
 */
function namespaceOffset(name: string): number {
  if (!name.endsWith(SERVICES_SUFFIX)) return 0
  return Math.max(0, name.lastIndexOf('.', name.length - SERVICES_SUFFIX.length - 1))
}

/** Resolves a name of the namespace that was queried without a search domain. Undefined if it has no such name. */
export function lookUpInNamespace(
  names: DnsZone,
  namespace: string,
  query: { readonly name: string; readonly type: string },
  rotation = 0,
): LookupResult | undefined {
  const qualified = qualifiedName(query.name, namespace)
  const found = names.records.has(qualified) ? lookUp(names, qualified, query.type, rotation) : undefined
  if (found === undefined) return undefined
  const answers = found.answers.map((answer) => (answer.name === qualified ? { ...answer, name: query.name } : answer))
  return { ...found, answers }
}

/**
 * Returns undefined for a name that must be forwarded. `name` is lowercase. `rotation` rotates the answers, which spreads
 * clients that use only the first.
 */
export function lookUp(names: DnsZone, name: string, type: string, rotation = 0): LookupResult | undefined {
  const answers: Answer[] = []
  let at = name
  for (let hops = 0; hops < MAX_HOPS; hops++) {
    const records = recordsAt(names, at)
    if (records === undefined && !isAuthoritative(at))
      return hops === 0 ? undefined : { rcode: RCODE.NOERROR, answers, next: at }
    if (records === undefined) {
      const rcode = names.parents.has(at) ? RCODE.NOERROR : RCODE.NXDOMAIN
      return { rcode, answers, authorities: [soaRecord(at)] }
    }
    const [alias] = records
    if (alias?.type !== 'CNAME' || type === 'CNAME') {
      const fitting = records.filter((record) => record.type === type || type === 'ANY')
      answers.push(...rotate(fitting, rotation).map((record) => answerOf(at, record)))
      const authorities = fitting.length === 0 ? [soaRecord(at)] : []
      return { rcode: RCODE.NOERROR, answers, authorities, additionals: targetsOf(names, fitting) }
    }
    answers.push(answerOf(at, alias))
    at = alias.data.toLowerCase()
  }
  return { rcode: RCODE.SERVFAIL, answers: [] }
}

function recordsAt({ records }: DnsZone, name: string): readonly DnsRecord[] | undefined {
  const found = records.get(name)
  if (found) return found
  const address = parseAddress(POD.exec(name)?.slice(1).join('.') ?? '')
  return address === undefined ? undefined : [{ type: 'A', data: addressText(address) }]
}

/** Single-label names are not forwarded: upstream servers refuse or ignore them. */
function isAuthoritative(name: string): boolean {
  return !name.includes('.') || DOMAINS.some((domain) => name === domain || name.endsWith(`.${domain}`))
}

function rotate<T>(list: readonly T[], rotation: number): T[] {
  const at = list.length === 0 ? 0 : rotation % list.length
  return [...list.slice(at), ...list.slice(0, at)]
}

const answerOf = (name: string, record: DnsRecord): Answer => ({ name, ttl: TTL_S, ...record })

function targetsOf(names: DnsZone, records: readonly DnsRecord[]): Answer[] {
  const targets = new Set(records.flatMap((record) => (record.type === 'SRV' ? record.data.target : [])))
  return [...targets].flatMap((target) =>
    (names.records.get(target.toLowerCase()) ?? [])
      .filter(({ type }) => type === 'A')
      .map((record) => answerOf(target, record)),
  )
}

/** The SOA record, which sets the negative caching TTL. */
function soaRecord(name: string): Answer {
  const domain = DOMAINS.find((each) => name === each || name.endsWith(`.${each}`)) ?? '.'
  const times = { serial: 1, refresh: 7_200, retry: 1_800, expire: 86_400, minimum: TTL_S }
  const data = { mname: `ns.dns.${CLUSTER_DOMAIN}`, rname: `hostmaster.${CLUSTER_DOMAIN}`, ...times }
  return { name: domain, type: 'SOA', ttl: TTL_S, data }
}
