/** `flotilla volume move`, `restore` and `discard`. */
import type { Command } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'

export function addTransferCommands(volume: Command, io: Io): void {
  const load = () => import('./restore.ts')
  const add = (name: string, description: string, examples: readonly string[]): Command =>
    withExamples(withKubeconfig(volume.command(name).description(description)), examples).option(
      '-n, --namespace <name>',
      'namespace of the claim',
    )
  add('restore', 'replace the data of a claim or unit with a backup; the replaced data is kept', [
    'flotilla volume restore pvc/data-db-0 -n shop',
    'flotilla volume restore pvc/data-db-0 --at 2h --as old-data',
    'flotilla volume restore unit/registry.service',
  ])
    .argument('<source>', 'pvc/NAME or unit/NAME')
    .option(
      '--at <time>',
      'use the last backup before this time, such as "2026-03-01 14:00" or 2h (default: the newest)',
    )
    .option('--as <name>', 'restore into a new claim, and leave the original unchanged')
    .option('--to <machine>', "machine for the data (default: the claim's own, if it is ready)")
    .action((word, options) =>
      runClient(io, options, async (session) => (await load()).restore(session, word, options)),
    )
  add('discard', 'delete the data that restores of a claim have replaced', ['flotilla volume discard pvc/data-db-0'])
    .argument('<claim>', 'pvc/NAME')
    .action((word, options) =>
      runClient(io, options, async (session) => (await load()).discard(session, word, options)),
    )
  add('move', 'move claims to another machine; their pods stop only for the final pass', [
    'flotilla volume move pvc/data-db-0 --to m2',
    'flotilla volume move pvc/data pvc/logs --to m2      the claims of one pod move together',
  ])
    .argument('<claim...>', 'pvc/NAME')
    .requiredOption('--to <machine>', 'machine that receives the data')
    .action((words, options) =>
      runClient(io, options, async (session) => (await import('./move.ts')).move(session, words, options)),
    )
}
