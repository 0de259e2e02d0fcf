/** Reads the state of a host's server, without changing it. */
import { MemberFile } from '../../../../api-server/managed-etcd/member.ts'
import { tryParseObject } from '../../../../lib/encoding/json.ts'
import type { Host } from '../host.ts'
import { loadScript, parseFields } from '../scripts.ts'

export interface ServerState {
  readonly hostname: string | undefined
  /** Those of the host's interfaces. */
  readonly addresses: readonly string[]
  /** Undefined if the file is missing or damaged. */
  readonly member: MemberFile | undefined
  /** It has etcd's write-ahead log and the CA key. */
  readonly hasData: boolean
  readonly isMarkedDamaged: boolean
  readonly isMarkedRemoved: boolean
  readonly isServing: boolean
  /** Undefined if it has served since. */
  readonly lastError: string | undefined
}

/** Undefined unless the host is configured as a server with a managed etcd. */
export async function readServerState(host: Host): Promise<ServerState | undefined> {
  const fields = parseFields(await host.run(loadScript('inspect-server')))
  if (fields.hasManagedEtcd !== 'yes') return undefined
  return {
    hostname: host.hostname,
    addresses: fields.addresses?.trim().split(' ') ?? [],
    member: MemberFile.safeParse(tryParseObject(fields.member ?? '')).data,
    hasData: fields.hasData === 'yes',
    isMarkedDamaged: fields.isMarkedDamaged === 'yes',
    isMarkedRemoved: fields.isMarkedRemoved === 'yes',
    isServing: fields.isServing === 'yes',
    lastError: fields.lastError,
  }
}
