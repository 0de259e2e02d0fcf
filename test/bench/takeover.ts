/** Measures how soon a standby controller process reconciles after the leader has stopped. */
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { type RunningProcess, startProcess } from '../support/processes/process.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'
import { bundle } from './flotilla/bundle.ts'
import { call } from './flotilla/call.ts'
import { type BenchFleet, readMallocSettings, startBenchFleet } from './flotilla/running.ts'
import type { Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'

const APPS = '/apis/apps/v1/namespaces/default'
const SIGNALS = { SIGTERM: 'stopped', SIGKILL: 'killed' } as const
/** A standby has started, and is idle, after this time. */
const SETTLE_MS = 4_000
/** The leader renews at this interval. A random part of it is added, so that no build profits from the phase. */
const RENEWAL_MS = 1_000
const TIMEOUT_MS = 60_000

export const takeover: Benchmark = {
  name: 'takeover',
  asks: "time from the loss of the leading controller process until the standby has created a Deployment's ReplicaSet",
  async run({ quick }) {
    return { figures: await rounds(quick ? 1 : 5, 0, round) }
  },
}

async function round(collect: Collector): Promise<void> {
  await using server = await startBenchFleet(['server'])
  const started = [await startControllers(server)]
  try {
    await deploy(server, 'first')
    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      const leader = started.at(-1)
      started.push(await startControllers(server))
      await delay(SETTLE_MS + Math.random() * RENEWAL_MS)
      const startMs = performance.now()
      await leader?.stop(signal)
      await deploy(server, SIGNALS[signal])
      collect.add('flotilla', `leader ${SIGNALS[signal]}`, 'ms', performance.now() - startMs)
    }
  } finally {
    await Promise.all(started.map((controllers) => controllers.stop()))
  }
}

function startControllers({ dataDir }: BenchFleet): Promise<RunningProcess> {
  const flags = ['--kubeconfig', join(dataDir, 'controllers.kubeconfig'), '--data-dir', tempDir()]
  return startProcess([process.execPath, bundle(), 'controllers', ...flags], { env: readMallocSettings('controllers') })
}

/** Resolves when a controller has created the ReplicaSet. */
async function deploy({ api }: BenchFleet, name: string): Promise<void> {
  const labels = { app: name }
  const template = { metadata: { labels }, spec: { containers: [{ name, image: 'none' }] } }
  const spec = { replicas: 0, selector: { matchLabels: labels }, template }
  await call(api, 'POST', `${APPS}/deployments`, {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name },
    spec,
  })
  const hasReplicaSet = async (): Promise<boolean> => {
    const { items } = (await call(api, 'GET', `${APPS}/replicasets?labelSelector=app%3D${name}`)) as {
      items: unknown[]
    }
    return items.length > 0
  }
  await until(hasReplicaSet, { what: `the ReplicaSet of ${name}`, timeoutMs: TIMEOUT_MS })
}
