/** A unit's status as text: the output of `systemctl status`, or a short equivalent without systemd. */
import type { ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import { run } from '../../lib/os/command.ts'
import type { UnitDriver } from '../units/driver.ts'

const DEADLINE_MS = 5_000
const MAX_BYTES = 256 * 1024
/** Exit codes 3 and 4 mean an inactive or unknown unit, not a failure of systemctl. */
const STATUS_EXIT_CODES: ReadonlySet<number> = new Set([3, 4])

/** Excludes the log, which is requested separately. Rejects with systemctl's error message. */
export async function statusText(driver: UnitDriver, unitName: string, signal: AbortSignal): Promise<string> {
  if (driver.kind === 'system' || driver.kind === 'user') return await runSystemctlStatus(driver.kind, unitName, signal)
  const [observed, explanation] = await Promise.all([driver.observe([unitName]), driver.explain(unitName)])
  return `${statusHead(unitName, observed.get(unitName))}${explanation ? `     Reason: ${explanation}\n` : ''}`
}

async function runSystemctlStatus(kind: 'system' | 'user', unitName: string, signal: AbortSignal): Promise<string> {
  const args = [`--${kind}`, 'status', '--no-pager', '--full', '--lines=0', '--', unitName]
  const env = { ...process.env, SYSTEMD_COLORS: '0', SYSTEMD_URLIFY: '0', LC_ALL: 'C.UTF-8', COLUMNS: '160' }
  const options = { what: 'systemctl status', env, timeoutMs: DEADLINE_MS, maxOutputBytes: MAX_BYTES, signal }
  const { code, stdout, stderr } = await run('systemctl', args, options)
  if (code === 0 || (STATUS_EXIT_CODES.has(code) && stdout !== '')) return stdout
  throw new Error(`systemctl status: ${stderr.trim() || `exit status ${code}`}`)
}

function statusHead(unitName: string, seen: ObservedUnit | undefined): string {
  if (seen === undefined) return `○ ${unitName}\n     Loaded: not-found\n     Active: inactive (dead)\n`
  const mark = seen.activeState === 'failed' ? '×' : seen.activeState === 'active' ? '●' : '○'
  const result = seen.result === '' || seen.result === 'success' ? '' : ` (Result: ${seen.result})`
  return [
    `${mark} ${unitName}`,
    `     Loaded: ${seen.loadState}`,
    `     Active: ${seen.activeState} (${seen.subState})${result}${since(seen, Date.now())}`,
    ...(seen.mainPID > 0 ? [`   Main PID: ${seen.mainPID}`] : []),
    ...(seen.restarts > 0 ? [`   Restarts: ${seen.restarts}`] : []),
    '',
  ].join('\n')
}

function since({ activeEnterTimestampUs }: ObservedUnit, nowMs: number): string {
  if (activeEnterTimestampUs === 0) return ''
  const atMs = activeEnterTimestampUs / 1000
  const seconds = Math.max(0, Math.round((nowMs - atMs) / 1000))
  return ` since ${new Date(atMs).toISOString()}; ${spanText(seconds)} ago`
}

function spanText(seconds: number): string {
  if (seconds < 60) return `${seconds}s`
  if (seconds < 3600) return `${Math.floor(seconds / 60)}min ${seconds % 60}s`
  const minutes = Math.floor(seconds / 60)
  return minutes < 1440 ? `${Math.floor(minutes / 60)}h ${minutes % 60}min` : `${Math.floor(minutes / 1440)} days`
}
