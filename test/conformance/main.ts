/**
 * `npm run test:conformance [-- WORD…]`: runs the conformance tests of Kubernetes 1.20.2, or those whose name contains a
 * word, on a new lab fleet. Each test has its own process and log.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { limiter } from '../../lib/async/limiter.ts'
import { closingLine } from '../runner/report.ts'
import { runProcess } from '../support/processes/process.ts'
import { flotilla, startProduct } from '../support/processes/product.ts'
import { requirement } from '../support/requirements.ts'
import { buildImages, REGISTRY } from './images.ts'

const HOME = resolve(
  process.env.FLOTILLA_CONFORMANCE_HOME ?? join(import.meta.dirname, '../../node_modules/.cache/conformance'),
)
const [SUITE, LOGS, REPOSITORIES] = [join(HOME, 'bin/e2e.test'), join(HOME, 'logs'), join(HOME, 'repos.yaml')]
const ENVIRONMENT = { HOME: LOGS, KUBE_TEST_REPO_LIST: REPOSITORIES }
const CONCURRENCY = 10
const MACHINES = 2
const LIMIT_S = 720

/** The tests that cannot pass, by a part of their name, with the reason. */
const EXCLUDED: Readonly<Record<string, string>> = {
  'ServiceAccounts should mount an API token into pods': 'needs a Secret that Kubernetes stopped creating in 1.24',
  'ServiceAccounts should allow opting out of API token automount': 'needs the same Secret',
  'Sample API Server': 'its image has no substitute',
}
const exclusionOf = (name: string): string | undefined =>
  Object.entries(EXCLUDED).find(([part]) => name.includes(part))?.[1]

async function listTests(): Promise<string[]> {
  const flags = ['--kubeconfig=/dev/null', '--provider=skeleton', '-ginkgo.dryRun', '-ginkgo.focus=\\[Conformance\\]']
  const { stdout } = await runProcess([SUITE, '-ginkgo.noColor', ...flags], { env: ENVIRONMENT, timeoutMs: 60_000 })
  const reports = stdout.match(/\{"msg":"PASSED [^\n{}]*\}/g) ?? []
  return reports.map((report) => String(JSON.parse(report).msg).slice('PASSED '.length)).sort()
}

/** Resolves with whether the test passed. At the limit it is interrupted, and removes its namespaces. */
async function runTest(name: string, log: string, kubeconfig: string): Promise<boolean> {
  const startMs = performance.now()
  const argv = [
    ...['timeout', '--signal=INT', '--kill-after=30', String(LIMIT_S), SUITE],
    ...['--provider=skeleton', `--kubeconfig=${kubeconfig}`, `--kubectl-path=${join(HOME, 'bin/kubectl')}`],
    ...[`--repo-root=${join(HOME, 'gopath/src/k8s.io/kubernetes')}`, `--num-nodes=${MACHINES}`],
    ...['--dump-logs-on-failure=false', '--disable-log-dump', '-ginkgo.noColor', '-ginkgo.v'],
    `-ginkgo.focus=${name.replace(/[[\]\\.*+?(){}|^$]/g, '\\$&')}$`,
  ]
  const env = { ...ENVIRONMENT, KUBECONFIG: kubeconfig }
  const { stdout, stderr } = await runProcess(argv, { env, timeoutMs: LIMIT_S * 1_000 })
  writeFileSync(log, stdout + stderr)
  // A test that skips itself also exits with 0.
  const hasPassed = stdout.includes('\nSUCCESS! -- 1 Passed')
  const seconds = Math.round((performance.now() - startMs) / 1_000)
  console.log(hasPassed ? `  ok   ${name}  ${seconds} s` : `  FAIL ${name}  ${seconds} s; see ${log}`)
  return hasPassed
}

/** Resolves with the number of tests that passed. */
async function runOnFleet(chosen: readonly string[], all: readonly string[]): Promise<number> {
  const images = buildImages(HOME)
  await using fleet = await startProduct(['up', '--machines', String(MACHINES), '--lease-duration', '120s'])
  const { kubeconfig } = fleet
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
    process.on(signal, () => void fleet.stop().finally(() => process.exit(1)))
  const loaded = await flotilla(['image', 'load', images], { kubeconfig, timeoutMs: 120_000 })
  if (loaded.code !== 0) throw new Error(`cannot load the images: ${loaded.stderr}`)
  const run = (name: string) => runTest(name, join(LOGS, `${all.indexOf(name) + 1}.log`), kubeconfig)
  // [Serial] tests taint and fill the machines, so they run alone.
  const isSerial = (name: string) => name.includes('[Serial]')
  const limit = limiter(CONCURRENCY)
  const results = await Promise.all(chosen.filter((name) => !isSerial(name)).map((name) => limit(() => run(name))))
  for (const name of chosen.filter(isSerial)) results.push(await run(name))
  return results.filter(Boolean).length
}

async function main(words: readonly string[]): Promise<number> {
  const unmet = requirement('lab') ?? requirement('docker') ?? requirement('nftables')
  if (unmet) throw new Error(`the conformance tests cannot run on this host: ${unmet}`)
  execFileSync('bash', [join(import.meta.dirname, 'build.sh'), HOME, REGISTRY], { stdio: 'inherit' })
  mkdirSync(LOGS, { recursive: true })
  const all = await listTests()
  const matching = all.filter((name) => words.length === 0 || words.some((word) => name.includes(word)))
  for (const name of matching.filter(exclusionOf)) console.log(`  not run: ${name}: ${exclusionOf(name)}`)
  const chosen = matching.filter((name) => exclusionOf(name) === undefined)
  if (chosen.length === 0) throw new Error('no conformance test matches')
  console.log(`conformance (${chosen.length} of ${all.length} tests)`)
  const passed = await runOnFleet(chosen, all)
  console.log(`\n${closingLine({ passed, failed: chosen.length - passed, skipped: 0 })}`)
  return passed === chosen.length ? 0 : 1
}

process.exitCode = await main(process.argv.slice(2))
