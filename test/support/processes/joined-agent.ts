/** An agent without systemd that joins a fleet as a user's host would, optionally in another network namespace. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine, Node } from '../../../crds/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'
import { type RunningProcess, runProcess, startProcess } from './process.ts'
import { BUNDLE, flotilla } from './product.ts'

interface AgentOptions {
  /** The administrator's, for the join token. */
  readonly kubeconfig: string
  /** `HOST:PORT` of a server, as the host reaches it. */
  readonly server: string
  readonly before?: readonly string[]
  readonly listen?: string
  readonly bundle?: string
  readonly dataDir?: string
}

const PATIENCE = { timeoutMs: 20_000 }

export async function startJoinedAgent(name: string, options: AgentOptions): Promise<RunningProcess> {
  const { server, before = [], listen = '0.0.0.0:10250', bundle = BUNDLE, dataDir = tempDir() } = options
  const { stdout } = await flotilla(['token', 'create', '--url'], { ...options, ...PATIENCE })
  const url = `https://${server}/${new URL(stdout).hash}`
  const [program, configDir] = [[...before, process.execPath, bundle], tempDir()]
  const joined = await runProcess([...program, 'join', url, '--name', name, '--config-dir', configDir], PATIENCE)
  assert.is(joined.code, 0, joined.stderr)
  const files = ['--kubeconfig', join(configDir, 'kubeconfig'), '--data-dir', dataDir, '--manifests', tempDir()]
  return startProcess([
    ...program,
    'agent',
    ...files,
    '--driver',
    'process',
    '--listen',
    listen,
    '--etcd-v2-listen',
    '',
  ])
}

/** Waits until the machine's Reachable condition has this reason, and returns its message. */
export function waitForReachability(admin: ApiClient, name: string, reason: string): Promise<string> {
  const check = async () => {
    const condition = findCondition((await admin.get(Machine, name)).status?.conditions, 'Reachable')
    if (condition?.reason !== reason) throw new Error(JSON.stringify(condition))
    return condition.message
  }
  return until(check, { what: `${name} reports ${reason}`, ...PATIENCE })
}

/** Waits until this server gets a response from the machine's agent. Returns the time that it took. */
export async function waitForAgent(admin: ApiClient, name: string): Promise<number> {
  const startMs = performance.now()
  const summary = { subresource: 'proxy/stats/summary', timeoutMs: 1_000 }
  const check = () => admin.get(Node, name, summary)
  await until(check, { what: `the server reaches ${name}`, ...PATIENCE })
  return Math.round(performance.now() - startMs)
}
