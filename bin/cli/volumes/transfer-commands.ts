/** `flotilla volume restore`, `revert`, `discard`, `reset`, `accept` and `move`. */
import { type Command, Option } from 'commander'
import { joinKind } from '../client/reference-arguments.ts'
import { runClient, type Session, withExamples, withKubeconfig } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'
import type { RestoreOptions } from './restore.ts'

export function applicationTimeoutOption(): Option {
  const description = 'how long to wait for the application to become available; 0 means no limit'
  return new Option('--timeout <duration>', description).default('5m')
}

function yesOption(): Option {
  return new Option('-y, --yes', "also rewind the application's other claims without asking")
}

function addCommand(volume: Command, name: string, description: string, examples: readonly string[]): Command {
  const command = withExamples(withKubeconfig(volume.command(name).description(description)), examples)
  return command.option('-n, --namespace <name>', 'namespace of the claim')
}

export function addTransferCommands(volume: Command, io: Io): void {
  addCommand(
    volume,
    'restore',
    "replace the data of a unit, or of a claim and its pod's other claims; the replaced data is kept",
    [
      'flotilla volume restore pvc/data-db-0 -n shop',
      'flotilla volume restore pvc/data-db-0 --at 2h --as old-data',
      'flotilla volume restore unit/registry.service --snapshot 4f9c01d2',
      'flotilla volume restore statefulset/pg      all members, if the set declares replicas',
      'flotilla volume restore --all --dry-run',
    ],
  )
    .argument('[source]', 'pvc/NAME or unit/NAME')
    .option(
      '--at <time>',
      'use the last backup before this time, such as 2h, "2026-03-01 14:00" (local time) or 2026-03-01T13:00:00Z',
    )
    .addOption(
      new Option('--snapshot <id>', 'use the backup with this ID (default: the newest from before a loss)').conflicts(
        'at',
      ),
    )
    .option('--as <name>', 'restore into a new claim or another unit, and leave the original unchanged')
    .option('--to <machine>', "machine for the data (default: the volume's own, if it is ready)")
    .addOption(
      new Option('--all', 'restore every volume whose data is lost or was rolled back').conflicts([
        'at',
        'snapshot',
        'as',
        'to',
      ]),
    )
    .option('--allow-partial', 'if the backup is damaged, restore the files that can be read')
    .option('--dry-run', 'only print the backups that would be restored')
    .addOption(yesOption())
    .addOption(applicationTimeoutOption())
    .action((word, options) => runClient(io, options, (session) => runRestore(session, word, options)))
  addCopyCommands(volume, io)
  addCommand(
    volume,
    'move',
    'move claims or a unit to another machine; the application stops only for the final pass',
    [
      "flotilla volume move pvc/data-db-0 --to m2      the pod's other claims move too",
      'flotilla volume move pvc/data pvc/uploads --to m2',
      'flotilla volume move unit/registry.service --to m2',
    ],
  )
    .argument('<volume...>', 'pvc/NAME or unit/NAME')
    .requiredOption('--to <machine>', 'machine that receives the data')
    .addOption(applicationTimeoutOption())
    .action((words, options) =>
      runClient(io, options, async (session) => (await import('./move.ts')).move(session, joinKind(words), options)),
    )
}

function addCopyCommands(volume: Command, io: Io): void {
  addCommand(volume, 'revert', 'switch back to a kept copy: data that was replaced, moved or left behind', [
    'flotilla volume revert pvc/data-db-0',
    'flotilla volume revert unit/registry.service --copy NAME',
  ])
    .argument('<volume>', 'pvc/NAME or unit/NAME')
    .option('--copy <name>', 'use this copy, as "volume list" names it (default: the newest kept copy)')
    .addOption(new Option('--transfer <name>', 'use the copy that this VolumeTransfer has replaced').conflicts('copy'))
    .addOption(yesOption())
    .addOption(applicationTimeoutOption())
    .action((word, options) =>
      runClient(io, options, async (session) => (await import('./revert.ts')).revert(session, word, options)),
    )
  addCommand(volume, 'discard', 'delete the kept copies that are safe to delete, or the named ones', [
    'flotilla volume discard pvc/data-db-0',
    'flotilla volume discard unit/registry.service --copy NAME',
  ])
    .argument('<volume>', 'pvc/NAME or unit/NAME')
    .option(
      '--copy <name>',
      'delete this kept copy, even if no other copy has its data (repeatable)',
      (name: string, earlier: string[] = []) => [...earlier, name],
    )
    .option('--timeout <duration>', 'how long to wait for each deletion; 0 means no limit', '5m')
    .action((word, options) =>
      runClient(io, options, async (session) => (await import('./discard.ts')).discard(session, word, options)),
    )
  addCommand(volume, 'reset', 'restart an application with empty directories; the replaced data is kept', [
    'flotilla volume reset pvc/data-db-0',
    'flotilla volume reset pvc/data pvc/wal',
    'flotilla volume reset unit/registry.service --to m2',
  ])
    .argument('<volume...>', 'unit/NAME, or pvc/NAME for each claim of one application')
    .option('--only', "empty one claim although its application's other claims keep their data")
    .option('--to <machine>', "machine for the directories (default: the volume's own, if it is ready)")
    .addOption(applicationTimeoutOption())
    .action((words, options) =>
      runClient(io, options, async (session) => (await import('./reset.ts')).reset(session, joinKind(words), options)),
    )
  addCommand(volume, 'accept', 'continue with the data of a disk that was rolled back', [
    'flotilla volume accept pvc/data-db-0',
  ])
    .argument('<volume>', 'pvc/NAME or unit/NAME')
    .action((word, options) =>
      runClient(io, options, async (session) => (await import('./accept.ts')).accept(session, word, options)),
    )
}

async function runRestore(
  session: Session,
  word: string | undefined,
  options: RestoreOptions & { readonly all?: boolean },
): Promise<number> {
  if (word !== undefined && !options.all) return (await import('./restore.ts')).restore(session, word, options)
  if (word === undefined && options.all) return (await import('./restore-all.ts')).restoreAll(session, options)
  throw new Error('name one volume, such as pvc/NAME or unit/NAME, or pass --all')
}
