/** `flotilla history` and `flotilla undo`. */
import { type Command, InvalidArgumentError, Option } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'

const OBJECT = 'KIND/NAME, KIND/NAMESPACE/NAME or a unit name; the object may have been deleted'

export function addHistoryCommands(program: Command, io: Io): void {
  const history = addObjectArgument(program.command('history'))
    .description('show who changed an object, when, and how')
    .option('--revision <number>', 'show one revision, with the object as it was', parseRevision)
    .action((word, options) =>
      runClient(io, options, async (session) => (await import('./history.ts')).showHistory(session, word, options)),
    )
  withExamples(history, [
    'flotilla history deployment/shop',
    'flotilla history configmap/staging/settings',
    'flotilla history web.service --revision 3',
  ])
  const undo = addObjectArgument(program.command('undo'))
    .description('revert the last change to an object, or bring back a deleted one')
    .option(
      '--to <number>',
      'revision to restore exactly (default: revert only the last change by a user)',
      parseRevision,
    )
    .option('--dry-run', 'show what would change, without changing it')
    .option('--wait', 'wait until the object is healthy, and its replaced pods have stopped')
    .option('--timeout <duration>', 'time limit of --wait; 0 means no limit', '5m')
    .action((word, options) =>
      runClient(io, options, async (session) => (await import('./history.ts')).undo(session, word, options)),
    )
  withExamples(undo, [
    'flotilla undo deployment/shop --wait',
    'flotilla undo configmap/staging/settings --to 2 --dry-run',
    'flotilla undo web.service',
  ])
}

function addObjectArgument(command: Command): Command {
  return withKubeconfig(command)
    .argument('<object>', OBJECT)
    .option('-n, --namespace <name>', 'namespace, if the object does not name one')
    .addOption(new Option('-o, --output <format>', 'output format').choices(['json', 'yaml']))
}

function parseRevision(text: string): number {
  if (!/^[1-9]\d{0,14}$/.test(text)) throw new InvalidArgumentError('Use a revision number from "flotilla history".')
  return Number(text)
}
