/** Reads user data, the host name and SSH keys in the formats of NoCloud, EC2 and OpenStack. */
import { parse } from 'yaml'

export interface Metadata {
  readonly hostname?: string | undefined
  readonly keys: readonly string[]
}

export interface PlatformData {
  /** The path or URL of the user data. */
  readonly name: string
  readonly bytes: Buffer
  readonly metadata: Metadata | undefined
}

export interface Request {
  readonly method?: string
  readonly headers?: Readonly<Record<string, string>>
  /** Statuses besides 404 that mean that there is no such document. */
  readonly absentOn?: readonly number[]
}

/** Reads a path or a URL. Resolves with undefined if there is no such document. */
export type Reader = (location: string, request?: Request) => Promise<Buffer | undefined>

const MAX_EC2_KEYS = 32

function dataOf(name: string, bytes: Buffer | undefined, metadata: Metadata | undefined): PlatformData | undefined {
  return bytes || metadata ? { name, bytes: bytes ?? Buffer.alloc(0), metadata } : undefined
}

/** Platforms list keys as text, as a list, or as a map by name. */
function metadataOf(hostname: unknown, keys: unknown): Metadata {
  const all = typeof keys === 'object' && keys !== null ? Object.values(keys).flat() : [keys]
  const lines = all.flatMap((key) => (typeof key === 'string' ? key.split('\n') : []))
  return {
    hostname: (typeof hostname === 'string' && hostname.trim()) || undefined,
    keys: lines.map((line) => line.trim()).filter(Boolean),
  }
}

async function readFields(location: string, read: Reader): Promise<Readonly<Record<string, unknown>> | undefined> {
  const text = (await read(location))?.toString()
  if (text === undefined) return undefined
  try {
    return Object(location.endsWith('.json') ? JSON.parse(text) : parse(text))
  } catch (cause) {
    throw new Error(`${location} is not valid: ${(cause as Error).message.split('\n')[0]}`, { cause })
  }
}

/** A config drive and OpenStack's metadata service have the same layout. */
export async function readOpenStack(base: string, read: Reader): Promise<PlatformData | undefined> {
  const name = `${base}/openstack/latest/user_data`
  const fields = await readFields(`${base}/openstack/latest/meta_data.json`, read)
  return dataOf(name, await read(name), fields && metadataOf(fields.hostname, fields.public_keys))
}

export async function readNoCloud(base: string, read: Reader): Promise<PlatformData | undefined> {
  const name = `${base}/user-data`
  const fields = await readFields(`${base}/meta-data`, read)
  const metadata = fields && metadataOf(fields['local-hostname'] ?? fields.hostname, fields['public-keys'])
  return dataOf(name, await read(name), metadata)
}

/** Uses a session token (IMDSv2) if the service issues one. */
async function readEc2(base: string, read: Reader): Promise<PlatformData | undefined> {
  const token = await read(`${base}/latest/api/token`, {
    method: 'PUT',
    headers: { 'x-aws-ec2-metadata-token-ttl-seconds': '300' },
    absentOn: [400, 403, 405, 501],
  })
  const request = token && { headers: { 'x-aws-ec2-metadata-token': token.toString().trim() } }
  const field = async (path: string) => (await read(`${base}/latest/meta-data/${path}`, request))?.toString()
  const indexes = ((await field('public-keys/')) ?? '').split('\n').flatMap((line) => /^\d+/.exec(line)?.[0] ?? [])
  const keys = await Promise.all(indexes.slice(0, MAX_EC2_KEYS).map((at) => field(`public-keys/${at}/openssh-key`)))
  const hostname = await field('local-hostname')
  const name = `${base}/latest/user-data`
  return dataOf(name, await read(name, request), hostname || keys.length > 0 ? metadataOf(hostname, keys) : undefined)
}

/** Queries the service in `flotilla.metadata=TYPE,URL`. Without that kernel argument, it contacts nothing. */
export async function readMetadataService(commandLine: string, read: Reader): Promise<PlatformData | undefined> {
  const argument = commandLine.split(/\s+/).findLast((word) => word.startsWith('flotilla.metadata='))
  if (argument === undefined) return undefined
  const [, type, url] = /^flotilla\.metadata=(ec2|openstack),(.+)$/.exec(argument) ?? []
  if (url === undefined) throw new Error(`the kernel argument ${argument} is not valid: use ec2,URL or openstack,URL`)
  const found = await (type === 'ec2' ? readEc2 : readOpenStack)(url.replace(/\/$/, ''), read)
  if (found === undefined) throw new Error(`${url} has no metadata in the ${type} format: check the type and the URL`)
  return found
}
