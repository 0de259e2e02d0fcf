/** `flotilla status` and `flotilla why`. */
import type { Command } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'

export function addStatusCommand(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('status').description('list the problems of the fleet, or show the status of units and workloads'),
  )
    .argument('[object...]', 'unit names (".service" is optional), KIND/NAME or KIND/NAMESPACE/NAME')
    .option('--check', 'exit with 1 if there is a problem, and with 0 otherwise')
    .option('-n, --lines <count>', 'number of log lines to show (default: 10; 3 for each problem of the fleet)')
    .option('--all', 'show all problems, instances or pods instead of the first 20')
    .option('-o, --output <format>', 'output format: json')
    .action((words, options) =>
      runClient(io, options, async (session) => (await import('./status.ts')).status(session, words, options)),
    )
  withExamples(command, [
    'flotilla status',
    'flotilla status --check -o json           for monitoring',
    'flotilla status web.service',
    'flotilla status web@.service --all',
    'flotilla status deployment/shop statefulset/prod/db',
  ])
}

export function addWhyCommand(program: Command, io: Io): void {
  const command = withKubeconfig(
    program
      .command('why')
      .description('explain the state of an object, trace a failure to its cause and suggest a fix'),
  )
    .argument('<object>', 'a unit name, KIND/NAME, KIND/NAMESPACE/NAME or controlplane/CHECK')
    .option('-o, --output <format>', 'output format: json')
    .action((word, options) =>
      runClient(io, options, async (session) => (await import('./why.ts')).why(session, word, options)),
    )
  withExamples(command, [
    'flotilla why web.service',
    'flotilla why deployment/shop',
    'flotilla why cronjob/prod/report',
    'flotilla why service/web                      trace the path to its endpoints',
    'flotilla why ingress/web                      check its hosts, certificates and Services',
    'flotilla why machine/m1',
    'flotilla why controlplane/backup              also: store, leader, disk, certificates, credentials, versions',
  ])
}
