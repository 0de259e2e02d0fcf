/** `flotilla update` and `flotilla reboot`. */
import type { Command } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'

/** Returns the `update` command, for further subcommands. */
export function addUpdateCommands(program: Command, io: Io = processIo): Command {
  const update = program.command('update').description('monitor and control operating system updates')
  addStatus(update, io)
  addWindow(update, io)
  addRolloutCommands(update, io)
  withExamples(update, [
    'flotilla update status',
    'flotilla update pause                   start no more update reboots',
    'flotilla update resume default',
    'flotilla reboot m1                      once a reboot lock is free',
  ])
  addReboot(program, io)
  return update
}

function addStatus(update: Command, io: Io): void {
  const command = withKubeconfig(
    update.command('status').description('show the progress of each UpdatePolicy and its machines'),
  )
    .argument('[policy...]', 'UpdatePolicy names (default: all)')
    .option('-o, --output <format>', 'output format: json')
    .action((names, options) =>
      runClient(io, options, async (session) =>
        (await import('./update-status.ts')).updateStatus(session, names, options),
      ),
    )
  withExamples(command, ['flotilla update status', 'flotilla update status default -o json'])
}

function addWindow(update: Command, io: Io): void {
  const command = withKubeconfig(update.command('window'))
    .summary('set when machines may reboot for their updates')
    .description(
      'Replaces the maintenance windows of an UpdatePolicy. If the policy does not exist, creates it for all machines that have none; they reboot one at a time.',
    )
    .argument('<start>', 'daily or weekly start time, such as 02:00 or "Sun 02:00"')
    .option('--length <duration>', 'how long the window stays open', '3h')
    .option('--timezone <name>', "IANA time zone (default: this host's)")
    .option('--policy <name>', 'name of the UpdatePolicy', 'default')
    .action((start, options) =>
      runClient(io, options, async (session) => (await import('./window.ts')).setWindow(session, start, options)),
    )
  withExamples(command, [
    'flotilla update window 02:00',
    'flotilla update window "Sun 04:00" --length 2h --timezone Europe/Berlin',
  ])
}

const STEPS = [
  ['pause', 'grant no more reboot locks; reboots in progress finish', 'default: all'],
  ['resume', 'resume a paused rollout', 'optional if there is only one'],
  ['approve', 'approve the next stage, or continue after failures', 'optional if there is only one'],
  ['rollback', "return the policy's machines to their previous release", 'optional if there is only one'],
] as const

function addRolloutCommands(update: Command, io: Io): void {
  for (const [step, description, which] of STEPS) {
    const command = withKubeconfig(update.command(step).description(description))
      .argument('[policy...]', `UpdatePolicy names (${which})`)
      .action((names, options) =>
        runClient(io, options, async (session) =>
          (await import('./update-actions.ts')).runRolloutAction(session, step, names),
        ),
      )
    withExamples(command, [`flotilla update ${step}`, `flotilla update ${step} default`])
  }
}

function addReboot(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('reboot').description('drain and reboot machines as reboot locks become free'),
  )
    .argument('<machine...>', 'machine names')
    .action((machines, options) =>
      runClient(io, options, async (session) => (await import('./update-actions.ts')).reboot(session, machines)),
    )
  command.addHelpText(
    'after',
    `
An UpdatePolicy must select the machine, because policies grant the reboot locks. A new fleet has none.
The reboot waits for the policy's maintenance window, and while the policy is paused.`,
  )
  withExamples(command, [
    'flotilla update window 02:00   create a policy that allows reboots from 02:00',
    'flotilla reboot m1',
    'flotilla why machine/m1        show what the reboot is waiting for',
  ])
}
