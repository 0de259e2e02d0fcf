/**
 * Adds the pod network to firewalld's `trusted` zone, as a source in the runtime configuration. The interfaces are left alone:
 * Docker binds the bridge to its own zone, and fails if another zone has it.
 */
import { readFile, rm, writeFile } from 'node:fs/promises'
import { runOrThrow } from '../../lib/os/command.ts'
import { readIptables } from './firewall.ts'

/**
 * Records the sources that the agent added, so that an administrator's are never removed. Neither it nor they survive a
 * reboot.
 */
const ADDED_FILE = '/run/flotilla-firewalld-sources'
const ZONE = 'trusted'
const BUS_NAME = 'org.fedoraproject.FirewallD1'

/** Resolves with the changes. A reload drops runtime settings; the next call restores them. */
export async function syncTrustedZone(ranges: readonly string[]): Promise<readonly string[]> {
  const added = (await readFile(ADDED_FILE, 'utf8').catch(() => '')).split('\n').filter(Boolean)
  if (ranges.length + added.length === 0) return []
  if (!(await isActive())) {
    await record([])
    return []
  }
  const changes: string[] = []
  const kept = new Set(added.filter((range) => ranges.includes(range)))
  for (const range of new Set([...added, ...ranges])) {
    const zone = await call('getZoneOfSource', range)
    const method = ranges.includes(range) ? zone === '' && 'addSource' : zone === ZONE && 'removeSource'
    if (!method) continue
    if (method === 'addSource') await record([...added, ...kept.add(range)])
    await call(method, ZONE, range)
    changes.push(`firewalld ${method} ${range}`)
  }
  if (kept.size < added.length || changes.length > 0) await record([...kept])
  return changes
}

function record(ranges: readonly string[]): Promise<void> {
  return ranges.length > 0 ? writeFile(ADDED_FILE, ranges.join('\n')) : rm(ADDED_FILE, { force: true })
}

/** Judged by its rules, with either backend: the firewalld on the system bus may belong to another network namespace. */
async function isActive(): Promise<boolean> {
  const tables = await runOrThrow('nft', ['list', 'tables', 'inet'])
  return tables.split('\n').includes('table inet firewalld') || (await readIptables()).includes('\n:INPUT_ZONES ')
}

/** Over D-Bus, because each run of firewall-cmd costs half a second of CPU time. */
async function call(method: string, ...args: readonly string[]): Promise<string> {
  const target = [BUS_NAME, '/org/fedoraproject/FirewallD1', `${BUS_NAME}.zone`]
  const argv = ['--auto-start=no', 'call', ...target, method, 's'.repeat(args.length), ...args]
  return (await runOrThrow('busctl', argv, { timeoutMs: 30_000 })).split('"')[1] ?? ''
}
