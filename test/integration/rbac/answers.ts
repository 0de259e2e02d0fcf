/** Creates the objects in an API server, sends every query, and formats each result as one line. */
import { join } from 'node:path'
import { type KubeconfigContent, writeKubeconfig } from '../../../lib/client/kubeconfig.ts'
import type { KeyPair } from '../../../lib/pki/certificates.ts'
import type { TestServer } from '../../support/api/api-server.ts'
import type { ApiResponse } from '../../support/api/raw-api.ts'
import type { Kubectl } from '../../support/clients/kubectl.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { OBJECTS } from './objects.ts'
import { KUBECTL, QUESTIONS, RULES_OF, SELF_REVIEWS } from './questions.ts'
import { ATTEMPTS, IMPERSONATIONS } from './writes.ts'

type SendRequest = TestServer['request']
type Line = readonly [question: string, answer: string]

export interface ServerUnderTest {
  readonly port: number
  readonly ca: string
  readonly admin: KeyPair
  /** As the administrator. */
  readonly request: SendRequest
  readonly kubectls: readonly Kubectl[]
  /** With a certificate of that user's own. */
  readonly requestAs: (user: string) => Promise<SendRequest>
}

const REVIEWS = '/apis/authorization.k8s.io/v1'
const AT_ONCE = 8

export async function createObjects({ request }: ServerUnderTest): Promise<void> {
  for (const { path, body } of OBJECTS) {
    const { code, text } = await request('POST', path, { body })
    if (code !== 201) throw new Error(`${path} ${JSON.stringify(body)}: ${text}`)
  }
  const gathers = async (name: string, resource: string) => {
    const { text } = await request('GET', `/apis/rbac.authorization.k8s.io/v1/clusterroles/${name}`)
    return text.includes(`"${resource}"`)
  }
  await until(async () => (await gathers('gathered', 'bs')) && (await gathers('admin', 'ships')), {
    timeoutMs: 60_000,
    what: 'the rules of roles that gather others',
  })
}

/** `get pods/log.GROUP NAME -n NAMESPACE`, or `get /path`. */
function attributesOf(question: string): object {
  const [, verb = '', what = '', name, namespace] = /^(\S+) (\S+)(?: (?!-n )(\S+))?(?: -n (\S+))?$/.exec(question) ?? []
  if (what.startsWith('/')) return { nonResourceAttributes: { verb, path: what } }
  const [, resource, subresource, group] = /^([^./]+)(?:\/([^.]+))?(?:\.(.+))?$/.exec(what) ?? []
  if (resource === undefined) throw new Error(`not a question: ${question}`)
  return { resourceAttributes: { verb, resource, subresource, group, name, namespace } }
}

function subjectOf(who: string): { readonly user: string; readonly groups: readonly string[] } {
  const [user = '', ...groups] = who.split('+')
  return { user, groups }
}

function headersOf(who: string): Record<string, string> {
  const { user, groups } = subjectOf(who)
  return { 'Impersonate-User': user, ...(groups[0] !== undefined && { 'Impersonate-Group': groups[0] }) }
}

/** Formats a result as `yes: why`, `no` or `no: why`. Any other response is returned unchanged. */
function verdict({ code, body, text }: ApiResponse): string {
  if (code !== 201) return `${code}: ${body?.message ?? text}`
  const { allowed, reason, evaluationError } = body.status
  return [allowed ? 'yes' : 'no', ...new Set([reason, evaluationError].filter(Boolean))].join(': ')
}

/** Returns the results in order, although several queries run concurrently. */
async function each<T>(all: readonly T[], request: (one: T) => Promise<Line>): Promise<Record<string, string>> {
  const lines: Line[] = []
  for (let at = 0; at < all.length; at += AT_ONCE)
    lines.push(...(await Promise.all(all.slice(at, at + AT_ONCE).map(request))))
  return Object.fromEntries(lines)
}

const flat = (request: typeof QUESTIONS) =>
  request.flatMap(([who, ...all]) => all.map((question) => [who, question] as const))

function subjectReviews({ request }: ServerUnderTest): Promise<Record<string, string>> {
  return each(flat(QUESTIONS), async ([who, question]) => {
    const spec = { ...subjectOf(who), ...attributesOf(question) }
    return [
      `${who}: ${question}`,
      verdict(await request('POST', `${REVIEWS}/subjectaccessreviews`, { body: { spec } })),
    ]
  })
}

function localReviews({ request }: ServerUnderTest): Promise<Record<string, string>> {
  const all = flat(QUESTIONS).filter(([, question]) => question.endsWith(' -n team') || question === 'get /logs')
  return each(all, async ([who, question]) => {
    const spec = { ...subjectOf(who), ...attributesOf(question) }
    const path = `${REVIEWS}/namespaces/team/localsubjectaccessreviews`
    return [`${who}: ${question}`, verdict(await request('POST', path, { body: { spec } }))]
  })
}

function selfReviews({ request }: ServerUnderTest): Promise<Record<string, string>> {
  return each(flat(SELF_REVIEWS), async ([who, question]) => {
    const [path, headers] = [`${REVIEWS}/selfsubjectaccessreviews`, headersOf(who)]
    const body = { spec: attributesOf(question) }
    return [`${who}: ${question}`, verdict(await request('POST', path, { body, headers }))]
  })
}

type Listed = Readonly<Record<string, readonly string[]>>

/** Lists one resource at a time, because servers may group rules differently. */
function pieces({ verbs = [], apiGroups = [], resources = [], resourceNames = [], nonResourceURLs = [] }: Listed) {
  const names = resourceNames.length === 0 ? [''] : resourceNames.map((name) => ` "${name}"`)
  const things = resources.flatMap((resource) =>
    apiGroups.flatMap((group) => names.map((name) => `${resource}${group && `.${group}`}${name}`)),
  )
  return [...things, ...nonResourceURLs].map((thing) => ({ thing, verbs }))
}

/** The verbs that a subject has on each resource in a namespace, and whether the list is complete. */
async function ruleReviews({ request }: ServerUnderTest): Promise<Record<string, string>> {
  const found = new Map<string, Set<string>>()
  for (const [who, namespace] of RULES_OF) {
    const [path, headers] = [`${REVIEWS}/selfsubjectrulesreviews`, headersOf(who)]
    const { status } = (await request('POST', path, { body: { spec: { namespace } }, headers })).body
    const { resourceRules, nonResourceRules, incomplete, evaluationError = '' } = status
    const asker = `${who} in ${namespace}`
    found.set(asker, new Set([`incomplete: ${incomplete}`, evaluationError]))
    for (const { thing, verbs } of [...resourceRules, ...nonResourceRules].flatMap(pieces))
      found.set(`${asker}: ${thing}`, new Set([...(found.get(`${asker}: ${thing}`) ?? []), ...verbs]))
  }
  return Object.fromEntries([...found].map(([question, all]) => [question, [...all].sort().join(' ').trim()]))
}

/** Runs sequentially, because each write must find the objects unchanged. */
async function attempts({ request }: ServerUnderTest): Promise<Record<string, string>> {
  const lines: Line[] = []
  for (const [what, { who, method, path, body }] of Object.entries(ATTEMPTS)) {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json'
    const answer = await request(method, path, { body, type, headers: headersOf(who) })
    if (answer.code === 201) await request('DELETE', `${path}/made`)
    lines.push([`${who}: ${what}`, `${answer.code}${answer.code < 300 ? '' : `: ${answer.body.message}`}`])
  }
  return Object.fromEntries(lines)
}

async function impersonations({ requestAs }: ServerUnderTest): Promise<Record<string, string>> {
  const lines: Line[] = []
  for (const [who, headers] of IMPERSONATIONS) {
    const request = await requestAs(who)
    const path = '/apis/authentication.k8s.io/v1/selfsubjectreviews'
    const { code, body, text } = await request('POST', path, { body: {}, headers })
    const { username, uid = '', groups, extra = {} } = body?.status?.userInfo ?? {}
    const refusal = `${code}: ${body?.message ?? text.trim()}`
    const answer = code === 201 ? JSON.stringify({ username, uid, groups, extra }) : refusal
    const requested = Object.entries(headers).map(([name, value]) => `${name.replace('Impersonate-', '')}=${value}`)
    lines.push([`${who} as ${requested.join(' ')}`, answer])
  }
  return Object.fromEntries(lines)
}

/** Columns are as wide as their longest cell, and the verbs of several rules come in any order. */
function plainLine(line: string): string {
  const inOrder = (_all: string, list: string) => `[${list.split(' ').sort().join(' ')}]`
  return line
    .replace(/ +/g, ' ')
    .trim()
    .replace(/\[([^\]]*)\]/g, inOrder)
}

/** The standard output and exit code of each kubectl. */
async function kubectlAnswers({ port, ca, admin, kubectls }: ServerUnderTest): Promise<Record<string, string>> {
  const kubeconfig = join(tempDir(), 'kubeconfig')
  const content: KubeconfigContent = {
    server: `https://127.0.0.1:${port}`,
    caCertificate: ca,
    user: 'admin',
    certificate: admin.certificate,
    key: admin.key,
  }
  await writeKubeconfig(kubeconfig, content)
  const all = kubectls.flatMap((kubectl) => KUBECTL.map((words) => ({ kubectl, words })))
  return each(all, async ({ kubectl, words: [who, ...words] }) => {
    const { user, groups } = subjectOf(who)
    const as = ['--as', user, ...groups.flatMap((group) => ['--as-group', group])]
    const { code, stdout } = await kubectl.run(['auth', 'can-i', ...words, ...as], { kubeconfig })
    const [first = '', ...lines] = stdout.trim().split('\n').map(plainLine)
    const answer = [`exit ${code}`, first, ...new Set(lines.sort())].join(' | ')
    return [`${kubectl.version}: ${who}: ${words.join(' ')}`, answer]
  })
}

/** The queries, by section. */
export const PARTS = {
  subjectReviews,
  localReviews,
  selfReviews,
  ruleReviews,
  attempts,
  impersonations,
  kubectlAnswers,
} as const
export type Part = keyof typeof PARTS
