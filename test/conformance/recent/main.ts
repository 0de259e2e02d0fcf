/**
 * `npm run test:conformance-recent [-- [--kubernetes] WORD…]`: runs our tests for the subjects of the conformance tests
 * that Kubernetes added from 1.21 to 1.34, or those whose name contains a word. They run on a new lab fleet, or with
 * `--kubernetes` on a new Kubernetes cluster, which shows that they expect the right behavior.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { createIsolatedHost, prepareHosts } from '../../bench/containers/host.ts'
import { fakeClock } from '../../support/processes/fake-clock.ts'
import { flotilla, startProduct } from '../../support/processes/product.ts'
import { addInstalledProgramsToPath, commandPath, type Requirement, requirement } from '../../support/requirements.ts'
import { buildImages } from './images.ts'
import { FLOTILLA_FAILURES } from './known-failures.ts'
import { runTests, selectTests } from './run.ts'

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP']

function assertRequirements(needs: readonly Requirement[]): void {
  const unmet = needs.map(requirement).find((reason) => reason !== undefined)
  if (unmet) throw new Error(`the tests cannot run on this host: ${unmet}; see "bash .ci/install --release"`)
}

async function runOnFlotilla(words: readonly string[]): Promise<boolean> {
  assertRequirements(['lab', 'docker', 'nftables', 'libfaketime'])
  const images = buildImages()
  await using fleet = await startProduct(['up', '--machines', '2', '--lease-duration', '120s'])
  const { kubeconfig } = fleet
  for (const signal of SIGNALS) process.on(signal, () => void fleet.stop().finally(() => process.exit(1)))
  const loaded = await flotilla(['image', 'load', images], { kubeconfig, timeoutMs: 120_000 })
  if (loaded.code !== 0) throw new Error(`cannot load the images: ${loaded.stderr}`)
  // The store keeps old versions for an hour, and has no setting to shorten that.
  await using fastServer = await startProduct(['server'], { env: fakeClock('+0 x60').env })
  const target = { kubeconfig, shortHistoryKubeconfig: fastServer.kubeconfig, knownFailures: FLOTILLA_FAILURES }
  return await runTests(target, selectTests(words))
}

async function runOnKubernetes(words: readonly string[]): Promise<boolean> {
  assertRequirements(['lab', 'docker', 'etcd', 'kubernetes'])
  if (!existsSync('/sys/fs/cgroup/cpuacct')) throw new Error('the isolated host of Kubernetes needs cgroup v1')
  const programs = dirname(realpathSync(commandPath('kubelet') ?? ''))
  const script = join(import.meta.dirname, 'on-kubernetes.ts')
  const images = buildImages()
  await using host = createIsolatedHost(join(prepareHosts(), 'kubernetes'), { hasKubelet: true })
  const [file = '', ...args] = host.scriptCommand(script, [programs, images, ...words])
  const child = spawn(file, args, { stdio: ['ignore', 'inherit', 'inherit'] })
  // unshare ignores the other signals. Its exit kills every process of the host.
  for (const signal of SIGNALS) process.on(signal, () => child.kill('SIGKILL'))
  const [code] = await once(child, 'exit')
  return code === 0
}

const { values, positionals } = parseArgs({ options: { kubernetes: { type: 'boolean' } }, allowPositionals: true })
if (selectTests(positionals).length === 0) throw new Error(`no test name contains ${positionals.join(' or ')}`)
addInstalledProgramsToPath()
const hasPassed = await (values.kubernetes ? runOnKubernetes : runOnFlotilla)(positionals)
process.exitCode = hasPassed ? 0 : 1
