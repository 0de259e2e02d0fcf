/** A control plane whose machines are reported by the test, with names in a zone of Knot. */
import { DNSName } from '../../../crds/dns/dns-name.ts'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease, Secret } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { sameJson } from '../../../lib/encoding/same-json.ts'
import { type ControlPlane, type ControlPlaneOptions, startControlPlane } from '../../support/api/control-plane.ts'
import { addressOf, proxyMachine } from '../../support/objects/proxy-machines.ts'
import { until } from '../../support/until.ts'
import { type Knot, TSIG_KEY } from '../acme/knot.ts'

export const ZONE = 'shop.test'
export const wait = <T>(what: string, check: () => T | Promise<T>) => until(check, { what, timeoutMs: 30_000 })

/** The machines' leases outlast the test. */
export async function createMachines({ admin }: ControlPlane, machines: readonly number[]): Promise<void> {
  for (const index of machines) {
    const { metadata, status } = proxyMachine(index)
    const lease = { metadata: { ...metadata, namespace: MACHINE_LEASES }, spec: { leaseDurationSeconds: 3_600 } }
    await admin.create(Lease, lease)
    await admin.create(Machine, { metadata })
    const body = { status: { ...status, allocatable: { pods: '100' } } }
    await admin.patch(Machine, metadata.name, { type: 'merge', subresource: 'status', body })
  }
}

export async function startDnsFleet(knot: Knot, machines: readonly number[], options?: ControlPlaneOptions) {
  const plane = await startControlPlane(options)
  const { admin } = plane
  const report = (index: number, status: Machine['status']) =>
    admin.patch(Machine, `m${index}`, { type: 'merge', subresource: 'status', body: { status } })
  await createMachines(plane, machines)
  await admin.create(Secret, { metadata: { name: 'dns', namespace: 'kube-system' }, stringData: { key: TSIG_KEY } })
  const secretRef = { name: 'dns', key: 'key' }
  const access = { zone: ZONE, provider: 'rfc2136', server: knot.address, secretRef } as const
  return {
    ...plane,
    report,
    add: (name: string, ttlSeconds = 60) =>
      admin.create(DNSName, { metadata: { name }, spec: { ...access, ttlSeconds } }),
    edit: (name: string, spec: Partial<DNSName['spec']>) =>
      admin.patch(DNSName, name, { type: 'merge', body: { spec } }),
    /** Waits for a current status with this reason and the addresses of these machines. */
    awaitStatus: (name: string, reason: string, published: readonly number[]) =>
      wait(`${name} to be ${reason} with [${published}]`, async () => {
        const { metadata, status } = await admin.get(DNSName, name)
        const actual = [status?.observedGeneration, status?.conditions?.[0]?.reason, status?.addresses]
        if (sameJson(actual, [metadata.generation, reason, published.map(addressOf)])) return status
        throw new Error(JSON.stringify(status))
      }),
  }
}
