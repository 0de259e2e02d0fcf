/** How the network probe attributes a silent peer. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Lease } from '../../../../crds/kubernetes/index.ts'
import type { ApiReader } from '../../../../lib/client/client.ts'
import { createPeers } from '../../../../node-agent/network/probe/peers.ts'
import { evaluateProbeResults, FAILURE_THRESHOLD } from '../../../../node-agent/network/probe/verdict.ts'

const test = suite('the verdict of the network probe')

const LOCAL = {
  dnsAddress: '10.96.0.53',
  range: '10.244.1.0/24',
  mtu: 1_450,
  transport: 'UDP port 8472',
  dnsMisses: 0,
  serviceMisses: 0,
  isDnsUp: true,
}
const READY = { isReady: true, message: 'has 10.244.1.0/24' }

interface Behavior {
  /** How often it renews its Lease before it dies. */
  readonly renewals?: number
  readonly agentVersion?: string
  readonly reason?: string
  readonly answers?: readonly string[]
}

/** The verdict after many probes of peers that behave as given. */
async function verdictFor(behaviors: Readonly<Record<string, Behavior>>) {
  let round = 0
  const get = async (kind: unknown, name: string) => {
    const { renewals = Number.POSITIVE_INFINITY, agentVersion = '0.2.0', reason = 'InNetwork' } = behaviors[name] ?? {}
    return kind === Lease
      ? { spec: { renewTime: String(Math.min(round, renewals)), leaseDurationSeconds: 120 } }
      : { status: { agentVersion, conditions: [{ type: 'NetworkReady', reason }] } }
  }
  const peers = createPeers({ get } as unknown as ApiReader)
  const all = Object.keys(behaviors).map((name) => ({ name, address: name }))
  const responses = new Set(all.flatMap(({ name }) => behaviors[name]?.answers?.map((kind) => `${kind} ${name}`) ?? []))
  const probe = () => peers.record(peers.sample(all), responses, new AbortController().signal)
  for (; round < 5 * FAILURE_THRESHOLD; round++) await probe()
  return evaluateProbeResults({ ...LOCAL, peers: await probe() })
}

test('an unresponsive peer is not a network fault if it is down, older, or reports its own fault', async () => {
  for (const m2 of [{ renewals: 0 }, { renewals: 2 }, { agentVersion: '0.1.0' }, { reason: 'InboundBlocked' }])
    assert.equal(await verdictFor({ m2 }), READY, JSON.stringify(m2))
})

test('a running peer that stays unresponsive is a network fault, even if it reports the same fault', async () => {
  for (const m2 of [{}, { reason: 'PeersUnreachable' }, { reason: 'DockerRestartPending' }])
    assert.is((await verdictFor({ m2 }))?.reason, 'PeersUnreachable')
})

test('a machine that reaches one of two peers is ready, and reports the unreachable one', async () => {
  const verdict = await verdictFor({ m2: { answers: ['reply', 'callback'] }, m3: {} })
  const peerLinks = [
    { machineName: 'm2', state: 'Working' },
    { machineName: 'm3', state: 'Silent' },
  ]
  assert.equal(verdict, { isReady: true, message: `${READY.message}; no reply from the pod network of m3`, peerLinks })
})

test('dead peers in the sample are replaced by others', async () => {
  const dead = { renewals: 0 }
  assert.match((await verdictFor({ m2: dead, m3: dead, m4: dead, m5: {} }))?.message ?? '', /^no reply .* of m5;/)
})

test('a machine whose whole sample is cut off finds a peer that answers', async () => {
  const verdict = await verdictFor({ m2: {}, m3: {}, m4: {}, m5: {}, m6: { answers: ['reply', 'callback'] } })
  assert.is(verdict?.isReady, true)
})

/** The reported state of m3 after it has answered (+) or missed (-) each probe, while m2 answers all. */
async function linkStateAfter(pattern: string): Promise<string | undefined> {
  const peers = createPeers({ get: () => Promise.reject(new Error('no server')) } as unknown as ApiReader)
  const sample = ['m2', 'm3'].map((name) => ({ name, address: name }))
  let state: string | undefined
  for (const result of pattern) {
    const answers = new Set(result === '+' ? ['callback m2', 'callback m3'] : ['callback m2'])
    const records = await peers.record(sample, answers, new AbortController().signal)
    state = evaluateProbeResults({ ...LOCAL, peers: records })?.peerLinks?.at(-1)?.state
  }
  return state
}

test('a second outage is flapping, also just after it, unlike random loss or a slow start', async () => {
  for (const pattern of ['+---++---', '+--++---', '+---++---+'])
    assert.is(await linkStateAfter(pattern), 'Flapping', pattern)
  for (const pattern of ['+---', '+-+---', '+--+--+-+--+--', '----+---'])
    assert.is(await linkStateAfter(pattern), undefined, pattern)
})

test('a few lost probe packets do not change the result', () => {
  assert.is(evaluateProbeResults({ ...LOCAL, dnsMisses: FAILURE_THRESHOLD - 1, peers: [] }), undefined)
})

test.run()
