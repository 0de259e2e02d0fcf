/** Writers that deliberately race on Subnets, through both objects and etcd keys. */

import { Subnet } from '../../../crds/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { seeded } from '../inputs/random.ts'
import type { EtcdV2Client, EtcdV2Node } from './json-client.ts'

const SUBNETS = '/coreos.com/network/subnets'

export interface SubnetClients {
  readonly admin: ApiClient
  readonly keys: EtcdV2Client
}

/** Writes until `signal` aborts, ignoring rejected and lost requests. Resolves with the successful writes. */
export async function runCompetingWriter(
  { admin, keys }: SubnetClients,
  seed: number,
  signal: AbortSignal,
): Promise<number> {
  const { below: pick } = seeded(seed)
  let done = 0
  const steps = [
    (n: number) => keys.put(`${SUBNETS}/10.1.${n}.0-24`, { value: leaseOf(pick(250)), ttl: 1_000 + pick(50) }),
    (n: number) => keys.put(`${SUBNETS}/10.1.${n}.0-24`, { ttl: 2_000 + pick(50), refresh: true }, 'prevExist=true'),
    (n: number) => keys.put(`${SUBNETS}/10.1.${n}.0-24`, { value: leaseOf(pick(250)) }, 'prevExist=false'),
    (n: number) => keys.remove(`${SUBNETS}/10.1.${n}.0-24`),
    (n: number) => admin.create(Subnet, objectOf(n, pick(250))),
    (n: number) => replace(admin, n, pick(250)),
    (n: number) => admin.delete(Subnet, nameOf(n)),
  ]
  while (!signal.aborted) {
    const step = steps[pick(steps.length)]
    const response = await step?.(pick(4)).catch((error: unknown) => ({ errorCode: error }))
    if (!(response && typeof response === 'object' && 'errorCode' in response)) done += 1
  }
  return done
}

const nameOf = (n: number) => `10.1.${n}.0-24`
const leaseOf = (n: number) => `{ "PublicIP": "192.0.2.${n}", "BackendType": "host-gw" }`

function objectOf(n: number, ip: number) {
  return {
    metadata: { name: nameOf(n) },
    spec: { cidr: `10.1.${n}.0/24`, parent: 'flannel', publicIP: `192.0.2.${ip}` },
  }
}

async function replace(admin: ApiClient, n: number, ip: number): Promise<unknown> {
  const current = await admin.get(Subnet, nameOf(n))
  return admin.update(Subnet, { ...current, spec: { ...current.spec, publicIP: `192.0.2.${ip}` } })
}

/** Formats the Subnets as `key address end`, sorted by key, for comparison with the etcd view. */
export async function objectsAsText(admin: ApiClient): Promise<string[]> {
  const { items } = await admin.list(Subnet)
  return items
    .filter(({ spec }) => spec.parent !== undefined)
    .map(({ spec, status }) => `${spec.cidr.replace('/', '-')} ${spec.publicIP} ${endOf(status?.expiry)}`)
    .sort()
}

export async function keysAsText(keys: EtcdV2Client): Promise<string[]> {
  const nodes = (await keys.get(SUBNETS, 'quorum=true')).node?.nodes ?? []
  return nodes.map((node) => `${node.key.slice(SUBNETS.length + 1)} ${describeNode(node)}`).sort()
}

function describeNode({ value = '{}', expiration }: EtcdV2Node): string {
  return `${(JSON.parse(value) as { PublicIP?: string }).PublicIP} ${endOf(expiration)}`
}

const endOf = (time: string | undefined) => (time === undefined ? '-' : new Date(time).toISOString())
