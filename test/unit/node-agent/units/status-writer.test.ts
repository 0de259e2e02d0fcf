import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Unit } from '../../../../crds/unit/unit.ts'
import type { ApiClient } from '../../../../lib/client/client.ts'
import { createAgentState } from '../../../../node-agent/units/agent-state.ts'
import { createBoundUnits } from '../../../../node-agent/units/bound-units.ts'
import type { PatchOperation } from '../../../../node-agent/units/claims.ts'
import type { DesiredUnit } from '../../../../node-agent/units/plan.ts'
import { createStatusWriter } from '../../../../node-agent/units/status-writer.ts'
import { until } from '../../../support/until.ts'

const test = suite('agent: status writes')

const CONTENT = '[Service]\nExecStart=/bin/true\n'
const unit: Unit = {
  apiVersion: 'flotilla.dev/v1',
  kind: 'Unit',
  metadata: { name: 'web.service', uid: 'u1', resourceVersion: '1' },
  spec: { content: CONTENT, desiredState: 'launched', failover: 'none', machineName: 'm1' },
  status: { machineName: 'm1' },
}
const desired: DesiredUnit = {
  uid: 'u1',
  name: 'web.service',
  unitName: 'web.service',
  createdAt: '',
  generation: 1,
  holder: 'm1',
  hash: 'h1',
  file: undefined,
  filesHash: 'h1',
  contentHash: 'h1',
  desiredState: 'launched',
  deleting: false,
  isCached: true,
  unsupported: undefined,
  missing: undefined,
  startable: true,
}
const running = {
  name: 'web.service',
  loadState: 'loaded',
  activeState: 'active',
  subState: 'running',
  result: 'success',
  mainPID: 7,
  restarts: 0,
  activeEnterTimestampUs: 1,
  exitStatus: 0,
}

/** The object after a patch of its status, whose operations name one field each. */
function patched(before: Readonly<Unit>, body: readonly PatchOperation[]): Unit {
  const changes = body.filter(({ op }) => op === 'add').map(({ path, value }) => [path.replace('/status/', ''), value])
  const resourceVersion = String(Number(before.metadata.resourceVersion) + 1)
  return {
    ...before,
    metadata: { ...before.metadata, resourceVersion },
    status: { ...before.status, ...Object.fromEntries(changes) },
  }
}

test('the changes of one pass cause one write', async () => {
  const stop = new AbortController()
  const { signal } = stop
  const record = { uid: 'u1', name: 'web.service', unitName: 'web.service', hash: 'h1', epoch: 'e', started: true }
  const state = createAgentState(new Map(), new Map([['u1', record]]), { wake: () => undefined, signal })
  state.installed.set('web.service', { filesHash: 'h1', contentHash: 'h1' })
  state.observed.set('web.service', running)
  let object = unit
  const condition: unknown[] = []
  const patch = async (_kind: unknown, _name: string, { body }: { readonly body: unknown }) => {
    object = patched(object, body as readonly PatchOperation[])
    condition.push(object.status?.systemd?.mainPID)
    return object
  }
  const writer = createStatusWriter({
    client: { patch: patch as unknown as ApiClient['patch'] },
    driver: { kind: 'fake', explain: async () => '' },
    machineName: 'm1',
    units: createBoundUnits('m1', { list: () => [unit] }, { list: () => [] }),
    state,
    signal,
    onEvent: () => undefined,
    isPodContainer: () => false,
    onHostSockets: () => undefined,
    log: pino({ level: 'silent' }),
  })
  writer.update([desired])
  await until(() => condition.length === 1, { what: 'the first report' })
  state.observed.set('web.service', { ...running, mainPID: 8 })
  writer.update([desired])
  await until(() => condition.includes(8), { what: 'the report on the new process' })
  await writer.idle()
  stop.abort()
  assert.equal(condition, [7, 8])
})

test('no status is written for a unit that another machine holds', async () => {
  const stop = new AbortController()
  const state = createAgentState(new Map(), new Map(), { wake: () => undefined, signal: stop.signal })
  const requests: string[] = []
  const units = createBoundUnits('m1', { list: () => [unit] }, { list: () => [] })
  const writer = createStatusWriter({
    client: { patch: () => Promise.reject(new Error('nothing is to be written')) },
    driver: { kind: 'fake', explain: async () => '' },
    machineName: 'm1',
    units: { ...units, get: (uid) => void requests.push(uid) },
    state,
    signal: stop.signal,
    onEvent: () => undefined,
    isPodContainer: () => false,
    onHostSockets: () => undefined,
    log: pino({ level: 'silent' }),
  })
  writer.update([
    { ...desired, holder: 'm2' },
    { ...desired, uid: 'u2', name: 'other', unsupported: 'no sockets' },
  ])
  await until(() => requests.length > 0, { what: 'a look at the unit held here' })
  await writer.idle()
  stop.abort()
  assert.equal([...new Set(requests)], ['u2'])
})

test.run()
