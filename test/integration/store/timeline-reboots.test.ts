/** The timeline of a power cut that no server has observed. */

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FLEET_SCOPE, toTime } from '../../../api-server/timeline/pages.ts'
import { queryTimeline } from '../../../api-server/timeline/query.ts'
import { RebootOutages } from '../../../api-server/timeline/reboot-outages.ts'
import { saveEntries } from '../../../api-server/timeline/retention.ts'
import { Machine, Pod, Service, StatefulSet, Unit } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { HOUR_MS, hourOf } from '../../../lib/domain/usage/points.ts'
import { ownerReference } from '../../../lib/domain/workloads/owner-references.ts'
import { formatTime } from '../../../lib/time/format.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { podSpec, workload } from '../../support/objects/workload-objects.ts'

const test = suite('timeline reboots')

test('a workload, its Service and its Ingress are down while all replicas are', async () => {
  await using server = await startTestServer()
  const { admin, registry } = server
  const scopeOf = (kind: Kind) => (kind.scope === 'Cluster' ? {} : { namespace: 'default' })
  const create = (kind: Kind, object: object) =>
    admin.create(kind, object as never, scopeOf(kind)) as Promise<ApiObject>
  const setStatus = (kind: Kind, name: string, status: object) =>
    admin.patch(kind, name, { ...scopeOf(kind), type: 'merge', subresource: 'status', body: { status } })
  // The power cut is in the future, so that the objects predate it, and never near midnight.
  const cutMs = (hourOf(Date.now()) + 1.5) * HOUR_MS
  const at = (seconds: number) => formatTime(new Date(cutMs + seconds * 1_000))
  const readyAt = (seconds: number) => ({
    conditions: [{ type: 'Ready', status: 'True', reason: 'Ready', message: '', lastTransitionTime: at(seconds) }],
  })
  const reboot = (name: string, seconds: number) =>
    setStatus(Machine, name, { lastReboot: { reason: 'Crash', downTime: at(seconds), bootTime: at(40) } })
  const record = async (recorder: RebootOutages, seconds: number) => {
    await recorder.record(Date.parse(at(seconds)))
    const tenant = { canRead: (_: Kind, namespace?: string) => namespace === 'default', canSeeServers: false }
    const { entries } = await queryTimeline(registry, tenant, { since: at(0) })
    return entries
      .filter(({ reason }) => reason === 'MachineRebooted')
      .flatMap(({ object, alsoAffected = [], start, end = '' }) => [
        ...[object, ...alsoAffected].map(({ kind }) => kind),
        ...[start, end].map((time) => (Date.parse(time) - cutMs) / 1_000),
      ])
  }

  const labels = { app: 'web' }
  const ownerReferences = [ownerReference(await create(StatefulSet, workload('StatefulSet', 'web')))]
  await create(Service, { metadata: { name: 'web' }, spec: { selector: labels, ports: [{ port: 80 }] } })
  const defaultBackend = { service: { name: 'web', port: { number: 80 } } }
  await create(Ingress, { metadata: { name: 'web' }, spec: { defaultBackend } })
  for (const name of ['m1', 'm2']) {
    await create(Machine, { metadata: { name } })
    await setStatus(Machine, name, readyAt(-100))
    await create(Pod, { metadata: { name, labels, ownerReferences }, spec: podSpec('true', {}, { nodeName: name }) })
    await setStatus(Pod, name, { phase: 'Running', ...readyAt(-100) })
  }

  const spec = { content: '[Service]\nExecStart=/bin/cat', machineName: 'm1' }
  await create(Unit, { metadata: { name: 'a.service' }, spec })
  const conditions = [{ ...readyAt(-100).conditions[0], type: 'Active', reason: 'Running', observedGeneration: 1 }]
  await setStatus(Unit, 'a.service', { observedGeneration: 1, machineName: 'm1', currentState: 'launched', conditions })

  const recorder = new RebootOutages(registry)
  const kinds = ['StatefulSet', 'Service', 'Ingress']
  await reboot('m1', 0)
  assert.equal(await record(recorder, 50), [], 'the other replica may have served')
  await reboot('m2', 2)
  assert.equal(await record(recorder, 60), [...kinds, 2, 60])
  await setStatus(Pod, 'm1', readyAt(80))
  assert.equal(await record(recorder, 90), [...kinds, 2, 80])
  await setStatus(Pod, 'm1', readyAt(200))
  for (const each of [recorder, new RebootOutages(registry)]) assert.equal(await record(each, 210), [...kinds, 2, 80])

  const { entries } = await queryTimeline(registry, { canRead: () => true, canSeeServers: true }, { since: at(0) })
  const unit = entries.find(({ object }) => object.kind === Unit.kind)
  assert.is(unit?.end, toTime(cutMs + 50_000), 'a unit whose status never changed returned with its agent')
})

test('--check fails for a period with a gap', async () => {
  await using server = await startTestServer()
  const start = toTime(Date.now())
  const object = { kind: 'ControlPlane', name: 'timeline' }
  const gap = { id: 'gap', type: 'Gap', object, start, end: start, reason: 'NotRecorded', summary: '' } as const
  await saveEntries(server.registry.store, FLEET_SCOPE, [gap])
  const { code, stdout } = await runCommand(['status', '-n', 'default', '--since', '1h', '--check'], server)
  assert.is(code, 1)
  assert.match(stdout, 'the record has a gap')
})

test.run()
