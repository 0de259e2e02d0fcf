/** `flotilla update status`: summarizes each UpdatePolicy and its machines. */

import type { Machine } from '../../../crds/machine/machine.ts'
import { isFinished } from '../../../crds/upgrade/upgrade.ts'
import { MACHINES, UPGRADES } from '../../../lib/client/resources.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { summarizeUpdate } from '../../../lib/domain/diagnosis/update.ts'
import { explainOldServer } from '../../../lib/domain/operations/client/fleet-info.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { assignMachines } from '../../../lib/domain/update/reboot-membership.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import type { Output, Tone } from '../terminal/output.ts'
import { tablePrinter } from '../terminal/table.ts'
import { allPolicies, NO_POLICY, namedPolicies, type Policy } from './update-policies.ts'

export interface UpdateStatusOptions {
  readonly output?: string
}

interface MachineLine {
  readonly name: string
  readonly phase: string
  readonly version: string
  /** Why the machine is waiting. */
  readonly message: string
}

interface PolicyStatus {
  readonly name: string
  readonly phase: string
  readonly message: string
  readonly total: number
  readonly updated: number
  readonly failed: number
  readonly holders: readonly string[]
  /** The command that unblocks the rollout, if it needs user action. */
  readonly next?: string
  readonly machines: readonly MachineLine[]
}

export async function updateStatus(
  session: Session,
  words: readonly string[],
  { output }: UpdateStatusOptions,
): Promise<void> {
  if (output !== undefined && output !== 'json') throw new Error('-o takes json')
  const { api, out, signal } = session
  const [shown, all, { items: machines }] = await Promise.all([
    namedPolicies(session, words),
    allPolicies(session),
    listObjects(api, MACHINES, { signal }),
  ])
  const now = new Date()
  const shares = assignMachines(all, machines)
  const statuses = shown.map((policy) => statusOf(policy, shares.get(policy.metadata.name)?.machines ?? [], now))
  if (output === 'json') await out.line(JSON.stringify(statuses, null, 4))
  else if (statuses.length === 0) out.note(NO_POLICY)
  else await out.write(statuses.map((status) => formatLines(status, out)).join('\n'))
  if (output === undefined && words.length === 0) await printUpgrade(session)
}

async function printUpgrade({ api, out, signal }: Session): Promise<void> {
  const list = await listObjects(api, UPGRADES, { signal })
    .catch(explainOldServer({ api, signal }))
    .catch(warnIfForbidden({ out }, 'upgrades of Flotilla are not shown'))
  const upgrade = list?.items[0]
  if (upgrade?.status === undefined || isFinished(upgrade)) return
  const { phase, message } = upgrade.status
  await out.line(`upgrade/${upgrade.metadata.name} ${out.paint(TONES[phase] ?? 'bold', phase)}: ${printable(message)}`)
}

function statusOf(policy: Policy, own: readonly Readonly<Machine>[], now: Date): PolicyStatus {
  const { metadata, spec, status } = policy
  const { phase = 'Unknown', total = own.length, updated = 0, failed = 0, holders = [], awaiting } = status ?? {}
  const progressMessage = findCondition(status?.conditions, 'Progressing')?.message
  const next = spec.paused ? 'resume' : awaiting && 'approve'
  return {
    name: metadata.name,
    phase: spec.paused ? 'Paused' : phase,
    message: progressMessage ?? 'no status yet: check that "flotilla controllers" is running',
    total,
    updated,
    failed,
    holders,
    ...(next && { next: `flotilla update ${next} ${metadata.name}` }),
    machines: own.map((machine) => ({
      name: machine.metadata.name,
      phase: machine.status?.update?.phase ?? '',
      version: machine.status?.update?.version ?? '',
      message: summarizeUpdate(machine, policy, now),
    })),
  }
}

const TONES: Readonly<Record<string, Tone>> = {
  Complete: 'good',
  Halted: 'bad',
  Invalid: 'bad',
  Incomplete: 'warn',
  NoRelease: 'warn',
}
const COLUMNS = ['machine', 'phase', 'version', 'message'].map((name) => ({ name }))

function formatLines({ name, phase, message, next, machines }: PolicyStatus, { paint }: Output): string {
  const rows = machines.map((machine) => ({
    cells: [machine.name, machine.phase, machine.version, printable(machine.message)],
  }))
  const lines = [
    `updatepolicy/${name} ${paint(TONES[phase] ?? 'bold', phase)}: ${printable(message)}`,
    ...(next ? [`  ${next}`] : []),
  ]
  const table = rows.length === 0 ? '' : tablePrinter(COLUMNS, { paint }).print(rows)
  return `${lines.join('\n')}\n${table}`
}
