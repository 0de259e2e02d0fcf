/** `npm run test:soak`: runs a whole fleet under seeded faults, and judges it by what its workloads recorded. */
import { setMaxListeners } from 'node:events'
import { mkdtempSync, realpathSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Command, InvalidArgumentError } from 'commander'
import { configureTimeouts } from '../../lib/time/timeouts.ts'
import { closingLine } from '../runner/report.ts'
import { commandPath, type Requirement, requirement } from '../support/requirements.ts'
import { removeTree, TEMP_ROOT } from '../support/temp-dir.ts'
import { copyProduct } from './build.ts'
import { CHECKS, type Check, JUDGES } from './checks/index.ts'
import { CONTROL_ROUNDS, CONTROLS } from './controls.ts'
import type { Evidence } from './evidence.ts'
import { startSoakFleet } from './fleet.ts'
import { nowS } from './records.ts'
import { scheduleRounds } from './schedule.ts'
import { Soak } from './soak.ts'

interface Flags {
  readonly seed: number
  readonly minutes: number
  readonly lease: number
  readonly without: readonly Check[]
  readonly keep?: true
}

const NEEDS: readonly Requirement[] = ['lab', 'nftables', 'docker', 'etcd', 'haproxy', 'rauc', 'loop devices']
const SHOWN_PROBLEMS = 8
const EXAMPLES = `
Examples:
  npm run test:soak -- --seed 1 --minutes 20
  npm run test:soak -- --without exclusive,reboots`

function parsePositive(text: string): number {
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text)
  throw new InvalidArgumentError('Expected a positive integer.')
}

function parseChecks(text: string): Check[] {
  const names = text === 'all' ? CHECKS : (text.split(',') as Check[])
  if (names.every((name) => CHECKS.includes(name))) return names
  throw new InvalidArgumentError(`Expected "all", or some of ${CHECKS.join(',')}.`)
}

function parseFlags(): Flags {
  return new Command('npm run test:soak --')
    .option('--seed <n>', 'selects the schedule of faults', parsePositive, 1)
    .option('--minutes <m>', 'how long to start new rounds of faults', parsePositive, 20)
    .option(
      '--without <checks>',
      'remove the protections behind these checks, and expect them to fail',
      parseChecks,
      [],
    )
    .option(
      '--lease <seconds>',
      'for a slow host: a longer lease stretches the faults and all time limits',
      parsePositive,
      8,
    )
    .option('--keep', 'keep the records and logs of a run that passes')
    .addHelpText('after', EXAMPLES)
    .parse()
    .opts<Flags>()
}

/** Each line also has the clock of the records and journals. */
function report(text: string): void {
  console.log(`${new Date().toISOString().slice(11, 19)} ${nowS().toFixed(1)}  ${text}`)
}

async function collect({ seed, minutes, lease, without }: Flags, directory: string): Promise<Evidence> {
  const stop = new AbortController()
  const { signal } = stop
  setMaxListeners(0, signal)
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, () => stop.abort())
  const cleanups: (() => Promise<unknown>)[] = []
  try {
    const product = join(directory, 'product')
    for (const check of without) report(`without the protection of "${check}": ${CONTROLS[check].what}`)
    await copyProduct(
      product,
      without.flatMap((check) => CONTROLS[check].patch ?? []),
    )
    const restartsAgents = !without.includes('convergence')
    const defer = (cleanup: () => Promise<unknown>) => void cleanups.push(cleanup)
    const fleet = await startSoakFleet({ directory, product, leaseS: lease, restartsAgents, signal, report, defer })
    const rounds = without.length > 0 ? CONTROL_ROUNDS : scheduleRounds(seed)
    const soak = new Soak(fleet, { seed, minutes, rounds, without, directory, signal, report })
    return await soak.run().catch(async (error: unknown) => {
      await soak.saveObjects()
      throw error
    })
  } finally {
    report('stopping the hosts')
    stop.abort()
    for (const cleanup of cleanups.toReversed()) await cleanup().catch((error) => report(`cleanup failed: ${error}`))
  }
}

/** Prints each check, and returns the problems of those that failed. */
function judge(evidence: Evidence): Map<Check, string> {
  console.log(`\n${evidence.faults.length} faults injected`)
  const failed = new Map<Check, string>()
  for (const check of CHECKS) {
    const { summary, problems } = JUDGES[check](evidence)
    console.log(`${problems.length === 0 ? 'ok  ' : 'FAIL'} ${check}: ${summary}`)
    for (const problem of problems.slice(0, SHOWN_PROBLEMS)) console.log(`       ${problem}`)
    if (problems.length > SHOWN_PROBLEMS) console.log(`       and ${problems.length - SHOWN_PROBLEMS} more`)
    if (problems.length > 0) failed.set(check, problems.join('\n'))
  }
  return failed
}

/** Resolves with whether the run passed. */
async function soakIn(directory: string, flags: Flags): Promise<boolean> {
  const evidence = await collect(flags, directory)
  writeFileSync(join(directory, 'evidence.json'), JSON.stringify(evidence))
  const failed = judge(evidence)
  if (flags.without.length === 0) return failed.size === 0
  const missed = flags.without.flatMap((check) => {
    const problems = failed.get(check)
    if (problems === undefined) return [check]
    return (CONTROLS[check].reports ?? []).flatMap((text) => (problems.includes(text) ? [] : `${check} (${text})`))
  })
  console.log(missed.length === 0 ? 'each check failed without its protection' : `not detected: ${missed.join(', ')}`)
  return missed.length === 0
}

async function main(flags: Flags): Promise<number> {
  const lacking = NEEDS.flatMap((need) => requirement(need) ?? [])
  if (commandPath('busybox') === undefined) lacking.push('busybox-static is not installed')
  if (lacking.length > 0) {
    console.error(`the soak test cannot run on this host: ${lacking.join('; ')}`)
    return 1
  }
  configureTimeouts(flags.lease * 1_000)
  const directory = realpathSync(mkdtempSync(join(TEMP_ROOT, `flotilla-soak-${flags.seed}-`)))
  report(`seed ${flags.seed}, in ${directory}`)
  const hasPassed = await soakIn(directory, flags).catch((error: Error) =>
    console.error(error.name === 'AbortError' ? 'interrupted' : error),
  )
  if (hasPassed && !flags.keep) removeTree(directory)
  else console.log(`kept ${directory}: each host's logs and records are in lab/machines/HOST/etc/soak`)
  console.log(closingLine({ passed: hasPassed ? 1 : 0, failed: hasPassed ? 0 : 1, skipped: 0 }))
  return hasPassed ? 0 : 1
}

// An aborted run may leave requests to hosts that no longer exist.
process.exit(await main(parseFlags()))
