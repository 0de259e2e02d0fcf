/** `flotilla rebalance`. */

import { type Move, type MoveReason, moveReason } from '../../../controllers/rebalance/move.ts'
import { rebalance as run } from '../../../controllers/rebalance/run.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import { typedClient } from '../../../lib/client/typed-client.ts'
import { type Permission, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import type { Session } from '../../cli/client/session.ts'

type Options = Readonly<{ dryRun?: boolean; timeout: string; output?: string }>

/** An entry of `moves` in the JSON output. */
interface MovedWorkload {
  readonly name: string
  readonly from: string
  readonly to: string
  readonly reason: MoveReason
}

const MOVE_PERMISSIONS: readonly Permission[] = [
  { verb: 'create', resource: 'pods', subresource: 'eviction' },
  { verb: 'patch', group: 'flotilla.dev', resource: 'units' },
]

export async function rebalance({ api, out, signal }: Session, options: Options): Promise<void> {
  const { dryRun, output } = options
  const timeoutMs = parseTimeoutMs(options.timeout)
  if (!dryRun) await requirePermissions({ api, signal }, MOVE_PERMISSIONS)
  const moves: MovedWorkload[] = []
  const beforeMove = async (move: Move): Promise<void> => {
    if (output) return
    const verb = dryRun ? 'would move' : 'moving'
    const names = move.group.map(({ name }) => name).join(', ')
    await out.line(`${verb} ${names} from ${move.from} to ${move.to} (${moveReason(move)})`)
  }
  const afterMove = async (move: Move, machine: string): Promise<void> => {
    for (const { name } of move.group) moves.push({ name, from: move.from, to: machine, reason: moveReason(move) })
    if (!output && !dryRun) await out.line(`  ready on ${machine}`)
  }
  // biome-ignore lint/plugin: the rebalance loop is shared with the controllers, so it needs their client
  const client = typedClient(api)
  const kept = await run({ client, signal, dryRun, timeoutMs, beforeMove, afterMove })
  if (output) return out.line(JSON.stringify({ moves, kept }, null, 4))
  for (const [name, reason] of Object.entries(kept)) await out.line(`${name} stays: ${reason}`)
  const outcome = dryRun ? 'would move' : 'moved'
  await out.line(moves.length === 0 ? 'nothing to move' : `${moves.length} ${outcome}`)
}
