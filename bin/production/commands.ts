/** The entry points of `flotilla status --production` and `flotilla machine auto-updates`. */
import type { Command } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../cli/client/session.ts'
import type { CheckProduction } from '../cli/status/commands.ts'
import type { Io } from '../cli/terminal/io.ts'

export const checkProduction: CheckProduction = async (session, options) =>
  (await import('./report.ts')).printChecklist(session, options)

export function addAutoUpdatesCommand(machine: Command, io: Io): void {
  const command = withKubeconfig(machine.command('auto-updates'))
    .summary('install package updates daily, with unattended-upgrades')
    .description(
      'Installs and turns on unattended-upgrades on machines. Its own reboots are turned off, because an UpdatePolicy coordinates them.',
    )
    .argument('[machine...]', 'machine names (default: all)')
    .action((names, options) =>
      runClient(io, options, async (session) => (await import('./auto-updates.ts')).enableAutoUpdates(session, names)),
    )
  withExamples(command, ['flotilla machine auto-updates', 'flotilla machine auto-updates web-1 web-2'])
}
