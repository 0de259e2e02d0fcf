/** A fleet of the built daemons, each of which records the modules that it loads. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { type Finished, type RunningProcess, runProcess, startProcess } from '../../support/processes/process.ts'
import { BUNDLE, type Product, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

export interface Usage {
  /** The paths of the modules, in the order of their first use. */
  readonly modules: readonly string[]
  readonly kilobytes: number
  readonly requests: readonly string[]
  /** Known once the process has exited. */
  readonly builtins: readonly string[]
}

/** A line that usage.cjs writes. */
interface Entry {
  readonly module?: string
  readonly bytes?: number
  readonly request?: string
  readonly builtins?: readonly string[]
}

interface Recorder {
  readonly program: readonly string[]
  readonly env: Readonly<Record<string, string>>
  read(): Usage
}

export interface Daemons extends AsyncDisposable {
  readonly server: Product
  readonly leader: RunningProcess
  usageOf(daemon: 'server' | 'controllers' | 'standby' | 'agent'): Usage
  /** Runs a command of the build in dist/ as the administrator, and requires it to succeed. */
  run(line: string, stdin?: string): Promise<Finished & Usage>
}

export const LEASE_SECONDS = 40
export const PATIENT = { timeoutMs: 30_000 }

export function createRecorder(bundle = BUNDLE): Recorder {
  const file = join(tempDir(), 'usage')
  writeFileSync(file, '')
  const read = (): Usage => {
    const lines = readFileSync(file, 'utf8').split('\n').slice(0, -1)
    const entries: Entry[] = lines.map((line) => JSON.parse(line))
    return {
      modules: entries.flatMap(({ module }) => module ?? []),
      kilobytes: Math.ceil(entries.reduce((sum, { bytes = 0 }) => sum + bytes, 0) / 1000),
      requests: entries.flatMap(({ request }) => request ?? []),
      builtins: entries.flatMap(({ builtins }) => builtins ?? []),
    }
  }
  const program = [process.execPath, '--require', join(import.meta.dirname, 'usage.cjs'), bundle]
  return { program, env: { USAGE_FILE: file, FLOTILLA_LEASE_DURATION: `${LEASE_SECONDS}s` }, read }
}

/** Resolves when the machine `m1` is Ready, one controller process leads and another one waits. */
export async function startDaemons(bundle = BUNDLE): Promise<Daemons> {
  const recorders = {
    server: createRecorder(bundle),
    controllers: createRecorder(bundle),
    standby: createRecorder(bundle),
    agent: createRecorder(bundle),
  }
  const server = await startProduct(['server'], recorders.server)
  const home = tempDir()
  const started: RunningProcess[] = []
  const start = async ({ program, env }: Recorder, line: string): Promise<RunningProcess> => {
    const daemon = await startProcess([...program, ...line.split(' '), '--data-dir', tempDir()], { env })
    started.push(daemon)
    return daemon
  }
  const run = async (line: string, stdin = ''): Promise<Finished & Usage> => {
    const { program, env, read } = createRecorder()
    const variables = { ...env, HOME: home, KUBECONFIG: server.kubeconfig, NO_COLOR: '1' }
    const result = await runProcess([...program, ...line.split(' ')], { env: variables, stdin, timeoutMs: 90_000 })
    assert.is(result.code, 0, `${line}: ${result.stdout}${result.stderr}`)
    return { ...result, ...read() }
  }
  const stop = async (): Promise<void> => {
    await Promise.all(started.map((daemon) => daemon.stop()))
    await server.stop()
  }
  try {
    const controllers = `controllers --kubeconfig ${join(server.dataDir, 'controllers.kubeconfig')}`
    const leader = await start(recorders.controllers, controllers)
    const joinLine = (await run('token create')).stdout.trim().replace(/^\S+ /, '')
    const configDir = tempDir()
    await run(`${joinLine} --name m1 --config-dir ${configDir}`)
    const endpoints = `--listen 127.0.0.1:0 --etcd-v2-listen 127.0.0.1:0 --manifests ${tempDir()}`
    await start(recorders.agent, `agent --kubeconfig ${join(configDir, 'kubeconfig')} --driver process ${endpoints}`)
    const isReady = async () => findCondition((await server.admin.get(Machine, 'm1')).status?.conditions, 'Ready')
    await until(async () => (await isReady())?.status === 'True', { what: 'm1 is Ready', ...PATIENT })
    const hasRequested = (recorder: Recorder, text: string) => recorder.read().requests.some((it) => it.includes(text))
    await until(() => hasRequested(recorders.controllers, '/datacopies'), { what: 'a process leads', ...PATIENT })
    await start(recorders.standby, controllers)
    const isWaiting = () => hasRequested(recorders.standby, '/leases/flotilla-controllers')
    await until(isWaiting, { what: 'the standby has read the leader lease', ...PATIENT })
    return { server, leader, run, usageOf: (name) => recorders[name].read(), [Symbol.asyncDispose]: stop }
  } catch (error) {
    await stop()
    throw error
  }
}
