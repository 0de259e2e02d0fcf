/** Puts a listener of the test process behind a Service, as the declared port of a unit on a real agent. */
import { once } from 'node:events'
import type { AddressInfo, Server } from 'node:net'
import { APIService, EndpointSlice, Service, Unit } from '../../../crds/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { until } from '../../support/until.ts'

export const IN_DEFAULT = { namespace: 'default' }

/** Returns the port. */
export async function listenOnLoopback(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return (server.address() as AddressInfo).port
}

/** Creates the Service `default/NAME` with port 443, named `main`, which leads to `port` on the machine `m1`. */
export async function exposeUnit(client: ApiClient, name: string, port: number): Promise<void> {
  const spec = { content: '[Service]\nExecStart=/bin/sleep infinity\n', machineName: 'm1', ports: [{ port }] }
  await client.create(Unit, { metadata: { name: `${name}.service` }, spec: spec as Unit['spec'] })
  await createService(client, name, port, { kind: 'Unit', name: `${name}.service` })
  await until(async () => (await client.get(Unit, `${name}.service`)).status?.currentState === 'launched', {
    what: `${name}.service to be launched`,
    timeoutMs: 20_000,
  })
}

/** Creates a Service without a selector, and its EndpointSlice. The address in that leads nowhere. */
export async function createService(
  client: ApiClient,
  name: string,
  port: number,
  targetRef: Readonly<Record<string, string>> | undefined,
  place = IN_DEFAULT,
): Promise<void> {
  const spec = { ports: [{ name: 'main', port: 443 }] } as Service['spec']
  await client.create(Service, { metadata: { name }, spec }, place)
  const slice = {
    metadata: { name, labels: { 'kubernetes.io/service-name': name } },
    addressType: 'IPv4',
    ports: [{ name: 'main', port }],
    endpoints: [{ addresses: ['192.0.2.1'], ...(targetRef && { targetRef }) }],
  }
  await client.create(EndpointSlice, slice as unknown as EndpointSlice, place)
}

/** Registers version v1 of `group`, served by the Service `default/SERVICE`. */
export async function registerApi(
  client: ApiClient,
  group: string,
  service: string,
  more: Partial<APIService['spec']>,
  annotations: Record<string, string> = {},
): Promise<void> {
  const priorities = { groupPriorityMinimum: 100, versionPriority: 10 }
  const spec = { group, version: 'v1', service: { ...IN_DEFAULT, name: service }, ...priorities, ...more }
  await client.create(APIService, { metadata: { name: `v1.${group}`, annotations }, spec })
}

export async function waitForReason(client: ApiClient, name: string, reason: string): Promise<void> {
  const hasReason = async () => {
    const [condition] = (await client.get(APIService, name)).status?.conditions ?? []
    if (condition?.reason !== reason) throw new Error(JSON.stringify(condition))
    return true
  }
  await until(hasReason, { what: `${name} to report ${reason}`, timeoutMs: 60_000 })
}
