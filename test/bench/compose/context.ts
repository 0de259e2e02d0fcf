/** Runs and observes the commands of the `compose` and `deploy` benchmarks. */
import { dirname, join } from 'node:path'
import { Pod } from '../../../crds/index.ts'
import { connect } from '../../../lib/client/client.ts'
import { isReady } from '../../../lib/domain/workloads/pod-state.ts'
import { createLauncher } from '../../support/builds/launcher.ts'
import { startUserDocker, type UserDocker } from '../../support/compose/compose.ts'
import { recordWrites } from '../../support/compose/compose-fleet.ts'
import { type RunningProcess, runProcess, startProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'
import { bundle } from '../flotilla/bundle.ts'
import { type BenchFleet, openFixtures } from '../flotilla/running.ts'
import { atMost } from '../harness/figure.ts'
import type { Collector } from '../harness/rounds.ts'
import { openUplink } from './uplink.ts'

const COMMAND_TIMEOUT_MS = 300_000
/** Like Compose, it returns once the services are up, and does not watch them afterward. */
export const APPLY = ['apply', '-f', 'compose.yaml', '--wait', '--min-ready=0']
const UNCHANGED_SECONDS = atMost(2)

export interface Cost {
  readonly seconds: number
  readonly bytesSent: number
}

export interface BenchContext extends AsyncDisposable {
  readonly fleet: BenchFleet
  readonly user: UserDocker
  start(args: readonly string[], cwd?: string): Promise<RunningProcess>
  /** Rejects if the command fails. */
  run(args: readonly string[], cwd?: string): Promise<void>
  measureApply(cwd: string): Promise<Cost>
  /** Applies a project that is already up, and records what that costs. */
  measureUnchanged(collect: Collector, what: string, cwd: string): Promise<void>
  countReadyPods(project: string): Promise<number>
  /** Resolves when the project's pods are gone. */
  remove(project: string, cwd: string): Promise<void>
}

export async function expectSuccess(command: RunningProcess): Promise<void> {
  const { code } = await within(COMMAND_TIMEOUT_MS, command.exited, 'the command')
  if (code !== 0) throw new Error(`the command exited with ${code}:\n${command.lines.join('\n')}`)
}

export async function timeSeconds(action: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now()
  await action()
  return (performance.now() - startMs) / 1_000
}

export async function writeRandomFile(path: string, sizeMiB: number): Promise<void> {
  const fill = ['dd', 'if=/dev/urandom', `of=${path}`, 'bs=1M', `count=${sizeMiB}`]
  const { code, stderr } = await runProcess(fill, { timeoutMs: COMMAND_TIMEOUT_MS })
  if (code !== 0) throw new Error(stderr)
}

/** It is also stopped if the benchmark is interrupted. */
export async function startBenchDocker(): Promise<UserDocker> {
  const docker = await startUserDocker()
  openFixtures.add(docker)
  return {
    ...docker,
    async [Symbol.asyncDispose]() {
      openFixtures.delete(docker)
      await docker[Symbol.asyncDispose]()
    },
  }
}

export async function openBenchContext(fleet: BenchFleet, user: UserDocker): Promise<BenchContext> {
  const kubeconfigPath = join(fleet.dataDir, 'kubeconfig')
  const admin = connect({ kubeconfigPath })
  const launcher = await createLauncher(dirname(bundle()))
  const uplink = await openUplink(fleet, user.pid)
  const env = { ...user.env, KUBECONFIG: uplink.kubeconfig, XDG_CACHE_HOME: tempDir() }
  // As on a workstation, the command and Docker share a loopback device.
  const start = (args: readonly string[], cwd = fleet.dataDir) =>
    startProcess(['nsenter', `--target=${user.pid}`, '--net', launcher, ...args], { cwd, env })
  const run = async (...command: Parameters<typeof start>) => expectSuccess(await start(...command))
  const measureApply = async (cwd: string): Promise<Cost> => {
    const bytesBefore = uplink.countBytesSent()
    const seconds = await timeSeconds(() => run(APPLY, cwd))
    return { seconds, bytesSent: uplink.countBytesSent() - bytesBefore }
  }
  return {
    fleet,
    user,
    start,
    run,
    measureApply,
    async measureUnchanged(collect, what, cwd) {
      const { result, writes } = await recordWrites(admin, fleet.dataDir, () => measureApply(cwd))
      collect.add('flotilla', `${what}, unchanged: time`, 's', result.seconds, UNCHANGED_SECONDS)
      collect.add('flotilla', `${what}, unchanged: writes`, 'events', writes.length, atMost(0))
      collect.add('flotilla', `${what}, unchanged: sent`, 'KB', result.bytesSent / 1_000)
    },
    countReadyPods: async (namespace) => (await admin.list(Pod, { namespace })).items.filter(isReady).length,
    async remove(namespace, cwd) {
      await run(['delete', '-f', 'compose.yaml'], cwd)
      const isEmpty = async () => (await admin.list(Pod, { namespace })).items.length === 0
      await until(isEmpty, { what: `the pods of ${namespace} are gone`, timeoutMs: 60_000 })
    },
    async [Symbol.asyncDispose]() {
      uplink.close()
      await admin.close()
    },
  }
}
