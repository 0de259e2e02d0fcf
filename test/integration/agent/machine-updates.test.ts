/** The status of a two-slot machine during an update, with one agent before the reboot and another after it. */
import { createHash } from 'node:crypto'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { aborted } from '../../../lib/time/clock.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../../lib/time/timeouts.ts'
import { heartbeat } from '../../../node-agent/machine/heartbeat.ts'
import { registration } from '../../../node-agent/machine/registration.ts'
import { machineUpdates } from '../../../node-agent/update/index.ts'
import type { Phase } from '../../../node-agent/update/plan.ts'
import type { UpdateState } from '../../../node-agent/update/status.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { FakeTwoSlots } from '../../support/fakes/fake-update-engine.ts'
import { log } from '../../support/log.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const IMAGE = Buffer.alloc(300_000, 'release 2.0 ')
const RELEASE = { version: '2.0', sha256: createHash('sha256').update(IMAGE).digest('hex') }
const images = createServer((_, response) => response.end(IMAGE))
const dataDir = tempDir()
const machine = new FakeTwoSlots()
let server: TestServer
let admin: ApiClient
/** The faults that the machine has after its reboot. */
let healthFailure: { readonly reason: string; readonly timeoutMs: number } | undefined
/** Every state that an agent reported. Polling the Machine could miss a short phase. */
const reported: UpdateState['update'][] = []
const boots: Boot[] = []

const test = suite('the update of a machine')

test.before(async () => {
  server = await startTestServer()
  admin = server.admin
  await new Promise<void>((resolve) => images.listen(0, '127.0.0.1', resolve))
  await admin.create(UpdatePolicy, { metadata: { name: 'all' }, spec: { soak: '1s' } as UpdatePolicy['spec'] })
})
test.after(async () => {
  for (const one of boots) await one.stop()
  images.close()
  await server[Symbol.asyncDispose]()
})

interface Boot {
  /** Resolves once the agent has asked for the reboot. */
  readonly ended: Promise<void>
  stop(): Promise<void>
}

function boot(bootID: string): Boot {
  const stopping = new AbortController()
  let state: UpdateState | undefined
  let end = (): void => {}
  const ended = new Promise<void>((resolve) => {
    end = resolve
  })
  const health = {
    captureBaseline: async () => ({ failedUnits: [], running: [] }),
    findFailure: async () => healthFailure,
    journalTail: async () => '',
  }
  const reboot = (signal: AbortSignal): Promise<void> => {
    end()
    return aborted(signal)
  }
  const updates = machineUpdates({
    client: admin,
    dataDir,
    bootID,
    log,
    pods: () => [],
    conditions: async () => [],
    driver: { kind: 'system', observe: async () => new Map() },
    overrides: { engine: machine.engine, health, rebooter: { findInhibitor: async () => undefined, reboot } },
    onState: (next) => {
      state = next
      reported.push(next.update)
      register.wake()
    },
  })
  const readMachineFacts = async () => ({
    facts: { bootID },
    agentVersion: '1',
    driver: 'system' as const,
    driverError: undefined,
    endpoint: undefined,
    update: state,
  })
  const lease = { client: admin, machineName: 'm1', leaseDurationMs: DEFAULT_LEASE_DURATION_MS, log }
  const register = registration({ ...lease, readMachineFacts, onMachine: updates.onMachineChange })
  const beat = heartbeat({ ...lease, onRenewed: async () => register.onLeaseRenewed() })
  const running = group('agent', [beat, register, updates]).start(stopping.signal)
  const stop = async () => {
    stopping.abort()
    await running
  }
  boots.push({ ended, stop })
  return { ended, stop }
}

const update = async () => (await admin.get(Machine, 'm1')).status?.update
const reaches = (phase: Phase) =>
  until(async () => ((await update())?.phase === phase ? update() : undefined), { what: `the machine is ${phase}` })

/** Acts as the update controller. */
async function want(grant: { allowReboot?: boolean; bootID?: string }): Promise<void> {
  const url = `http://127.0.0.1:${(images.address() as AddressInfo).port}/2.0`
  const body = { spec: { desiredUpdate: { ...RELEASE, url, policy: 'all', ...grant } } }
  await admin.patch(Machine, 'm1', { type: 'merge', body })
}

test('a release is staged, waits for the reboot lock, boots and is confirmed', async () => {
  const first = boot('first')
  assert.is((await reaches('Idle'))?.version, '1.0')
  await want({})
  assert.equal((await reaches('Staged'))?.staged, RELEASE)
  assert.is(machine.next, machine.booted, 'a power cut would boot the old release')
  await want({ allowReboot: true, bootID: 'first' })
  await first.ended
  await reaches('Rebooting')
  await first.stop()

  machine.boot()
  healthFailure = { reason: 'web is not back', timeoutMs: 60_000 }
  const second = boot('second')
  const trial = await reaches('Trial')
  assert.equal([trial?.version, trial?.bootTry, trial?.bootID], ['2.0', 1, 'second'])
  assert.match(trial?.message ?? '', 'web is not back')
  healthFailure = undefined
  const { status } = await until(
    async () => {
      const seen = await admin.get(Machine, 'm1')
      return seen.status?.update?.phase === 'Confirmed' && seen
    },
    { what: 'the machine is Confirmed' },
  )
  assert.equal(
    status?.updateSlots?.map(({ version, booted }) => [version, booted]),
    [
      ['2.0', true],
      ['1.0', false],
    ],
  )
  assert.ok(reported.some(({ phase }) => phase === 'Soaking'))
  assert.not.ok(reported.some(({ phase, bootTry }) => phase === 'Trial' && bootTry === undefined))
  assert.is(status?.update?.staged, undefined)
  assert.is(status?.update?.bootTry, undefined)
  await second.stop()
  machine.boot()
  assert.is(machine.booted.version, '2.0', 'it stays')
})

test.run()
