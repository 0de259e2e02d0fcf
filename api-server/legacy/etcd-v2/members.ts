/**
 * The members API reports a single member: this API. Clients switch to the advertised URLs, so those must point here.
 * Members cannot be added or removed.
 */
import { createHash, randomBytes } from 'node:crypto'
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Store } from '../../store/store.ts'
import { bytesOfText, quote } from './bytes.ts'
import { CLUSTER_KEY } from './records.ts'
import { allow, send, sendText } from './reply.ts'
import { type BodyReader, type Caller, fieldsOf, stringsOf } from './request.ts'

export interface Member {
  readonly id: string
  readonly name: string
  readonly clientUrls: () => readonly string[]
}

/** The cluster ID is generated once and stored, so that all servers and backups share it. */
export async function clusterIdOf(store: Store): Promise<string> {
  const { kv } = await store.get(CLUSTER_KEY)
  if (kv !== undefined) return Buffer.from(kv.value).toString('latin1')
  const value = Buffer.from(randomBytes(8).toString('hex').replace(/^0/, '1'), 'latin1')
  await store.txn({
    compare: [{ key: CLUSTER_KEY, modified: 0n }],
    operations: [{ do: 'put', key: CLUSTER_KEY, value }],
  })
  return clusterIdOf(store)
}

export function memberOf(name: string, clusterId: string, clientUrls: () => readonly string[]): Member {
  const id = createHash('sha256').update(`${clusterId}/${name}`).digest('hex').slice(0, 16).replace(/^0/, '1')
  return { id, name, clientUrls }
}

/** Advertises the address that the client used if the listener's is a wildcard or belongs to another machine. */
export function memberFor(member: Member, { from }: Caller, { headers: { host = '' } }: IncomingMessage): Member {
  if (!/^[\w.:[\]-]+$/.test(host)) return member
  if (from !== undefined) return { ...member, clientUrls: () => [`${from}://${host}`] }
  const reachable = (url: string) => url.replace(ANY_ADDRESS, `$1${host}`)
  return { ...member, clientUrls: () => member.clientUrls().map(reachable) }
}

const ANY_ADDRESS = /^(https?:\/\/)(?:0\.0\.0\.0|\[::\])(?::\d+)?$/

function shown({ id, name, clientUrls }: Member) {
  const urls = clientUrls()
  return { id, name, peerURLs: urls, clientURLs: urls }
}

const METHODS = ['GET', 'POST', 'DELETE', 'PUT']
const ID = /^[\da-f]{1,16}$/i
const MEMBERS_READ_ONLY = 'members cannot be changed through this API; add or remove Flotilla servers instead'

export interface MembersDeps {
  readonly member: Member
  readonly clusterId: string
  readonly bodies: BodyReader
}

interface MembersExchange {
  readonly request: IncomingMessage
  readonly response: ServerResponse
}

export function serveMembers(deps: MembersDeps, { request, response }: MembersExchange, path: string): void {
  if (!allow(request, response, METHODS)) return
  const { member, clusterId, bodies } = deps
  const cluster = ['X-Etcd-Cluster-Id', clusterId]
  const answer = (status: number, body: string) =>
    send(response, status, [...cluster, 'Content-Type', 'application/json'], body)
  const refuse = ([status, message]: Refused) => answer(status, `{"message":${quote(message)}}`)
  const rest = path.slice('/v2/members'.length).replace(/^\//, '')
  const { method } = request
  if (method === 'GET') {
    if (rest === '') answer(200, `${JSON.stringify({ members: [shown(member)] })}\n`)
    else if (rest === 'leader') answer(200, `${JSON.stringify(shown(member))}\n`)
    else refuse([404, 'Not found'])
  } else if (method !== 'POST' && rest === '') sendText(response, 405, 'Method Not Allowed', cluster)
  else if (method === 'DELETE' || (method === 'PUT' && !ID.test(rest))) refuse(membershipChangeError(member, rest))
  else {
    const badType = checkContentType(request)
    if (badType) refuse(badType)
    else
      bodies.read(request, (body) =>
        refuse(
          checkBody(body.ok ? body.text : '') ?? membershipChangeError(member, method === 'POST' ? member.id : rest),
        ),
      )
  }
}

/** `message` is a byte string. */
type Refused = readonly [status: number, message: string]

/** Reports the errors that etcd would report first, and otherwise that members cannot be changed. */
function membershipChangeError({ id }: Member, requested: string): Refused {
  return requested === id ? [403, MEMBERS_READ_ONLY] : [404, `No such member: ${requested}`]
}

function checkContentType({ headers }: IncomingMessage): Refused | undefined {
  const given = headers['content-type'] ?? ''
  const type = given.includes(';') ? given.replace(/;.*/s, '').trim().toLowerCase() : given
  return type === 'application/json' ? undefined : [415, `Bad Content-Type ${type}, accept application/json`]
}

function checkBody(body: string): Refused | undefined {
  try {
    const sent: unknown = JSON.parse(Buffer.from(body, 'latin1').toString('utf8'))
    const problem = checkUrls(stringsOf(fieldsOf(sent).peerurls) ?? [])
    return problem === undefined ? undefined : [400, bytesOfText(problem)]
  } catch (error) {
    return [400, bytesOfText((error as Error).message)]
  }
}

function checkUrls(urls: readonly string[]): string | undefined {
  if (urls.length === 0) return 'no valid URLs given'
  for (const url of urls.map((each) => each.trim())) {
    const [, address, path] = /^(?:https?|unixs?):\/\/([^/?#]*)([^?#]*)/.exec(url) ?? []
    if (address === undefined) return `URL scheme must be http, https, unix, or unixs: ${url}`
    if (!/^(?:[^:]*|\[.*\]):[^:]*$/.test(address)) return `URL address does not have the form "host:port": ${url}`
    if (path !== '') return `URL must not contain a path: ${url}`
  }
  return undefined
}

export function serveMachines({ clientUrls }: Member, request: IncomingMessage, response: ServerResponse): void {
  if (!allow(request, response, ['GET', 'HEAD'])) return
  send(response, 200, ['Content-Type', 'text/plain; charset=utf-8'], clientUrls().join(', '))
}
