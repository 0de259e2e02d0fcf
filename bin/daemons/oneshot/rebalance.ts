/** `flotilla rebalance`. */
import type { Move } from '../../../controllers/rebalance/plan.ts'
import { rebalance as run } from '../../../controllers/rebalance/run.ts'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { connect } from '../../../lib/client/client.ts'
import { readKubeconfigs } from '../../cli/client/api.ts'
import { type KubeconfigChoice, kubeconfigPaths } from '../../cli/client/kubeconfig.ts'
import type { Session } from '../../cli/client/session.ts'

type Options = KubeconfigChoice & Readonly<{ dryRun?: boolean; timeout: string; output?: string }>

export async function rebalance({ api, io, out, signal }: Session, options: Options): Promise<void> {
  const { dryRun, output } = options
  const timeoutMs = parseDurationMs(options.timeout) || Number.POSITIVE_INFINITY
  // Reports an unreachable server as other commands do.
  await api.request('GET', '/version', { signal })
  const moves: object[] = []
  const onMove = async ({ group, from, to, gain: [required, preferred] }: Move, landedOn?: string): Promise<void> => {
    const names = group.map(({ name }) => name)
    const reason = required || preferred ? 'spread' : 'load'
    if (landedOn) moves.push(...names.map((name) => ({ name, from, to: landedOn, reason })))
    const plan = `${dryRun ? 'would move' : 'moving'} ${names.join(', ')} from ${from} to ${to} (${reason})`
    if (!output && !(landedOn && dryRun)) await out.line(landedOn ? `  ready on ${landedOn}` : plan)
  }
  const client = connect({ kubeconfig: readKubeconfigs(kubeconfigPaths(options, io.env)) })
  const kept = await run({ client, signal, dryRun, timeoutMs, onMove }).finally(() => client.close())
  const lines = Object.entries(kept).map(([name, reason]) => `${name} stays: ${reason}\n`)
  const summary = moves.length === 0 ? 'nothing to move' : `${moves.length} ${dryRun ? 'would move' : 'moved'}`
  await out.line(output ? JSON.stringify({ moves, kept }, null, 4) : lines.join('') + summary)
}
