/** `flotilla status`, `why` and `version`. */
import { type Command, Option } from 'commander'
import type { KubeconfigChoice } from '../client/kubeconfig.ts'
import { withNamespace, withNamespaceAndTail } from '../client/namespace-options.ts'
import { runClient, type Session, withExamples, withKubeconfig } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'
import { appendFlagValue, jsonOutputOption } from '../terminal/options.ts'

export interface ProductionOptions extends KubeconfigChoice {
  readonly output?: string
  readonly check?: boolean
  readonly skip?: readonly string[]
}

/** Resolves with the exit code. It is passed in, because it inspects hosts with the installer's code. */
export type CheckProduction = (session: Session, options: ProductionOptions) => Promise<number>

export function addStatusCommand(program: Command, io: Io, checkProduction: CheckProduction): void {
  const command = withKubeconfig(
    program.command('status').description('list the problems of the fleet, or show the status of units and workloads'),
  )
    .argument('[object...]', 'unit names (".service" is optional), KIND/NAME or KIND/NAMESPACE/NAME')
    .option('--check', 'exit with 1 if there is a problem, and with 0 otherwise')
    .option('--all', 'show all problems, instances or pods instead of the first 20, or the whole timeline')
    .addOption(
      new Option(
        '--since <time>',
        'show the timeline of problems, deployments, reboots and failovers since 12h, 03:00 or a date',
      ).conflicts('lines'),
    )
    .option('--until <time>', 'with --since: end of the period')
    .option('-o, --output <format>', 'output format: json')
    .addOption(
      new Option(
        '--production',
        'check the production checklist; exit with 1 if an item fails, or 3 if one is unknown',
      ).conflicts(['lines', 'namespace', 'since', 'until']),
    )
    .option(
      '--skip <items>',
      'with --production: comma-separated items to ignore, as ID or ID:SUBJECT; repeatable',
      appendFlagValue,
    )
    .action((words, options) =>
      runClient(io, options, async (session) => {
        if (options.skip && !options.production) throw new Error('--skip requires --production')
        if (options.since !== undefined || options.until !== undefined)
          return (await import('./timeline.ts')).showTimeline(session, words, options)
        if (!options.production) return (await import('./status.ts')).status(session, words, options)
        if (words.length > 0) throw new Error(`--production checks the whole fleet; omit "${words[0]}"`)
        return checkProduction(session, options)
      }),
    )
  withNamespaceAndTail(command, 'number of log lines to show (default: 10; 3 for each problem of the fleet)')
  withExamples(command, [
    'flotilla status',
    'flotilla status -n shop                   the problems of one namespace',
    'flotilla status --since 12h               what happened last night',
    'flotilla status --check -o json           for monitoring',
    'flotilla status --production              what to fix before you rely on the fleet',
    'flotilla status --production --skip hardware,replicas:deployment/default/wiki',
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
  withExamples(withNamespace(command), [
    'flotilla why web.service',
    'flotilla why deployment/shop -n shop',
    'flotilla why cronjob/prod/report',
    'flotilla why service/web                      trace the path to its endpoints',
    'flotilla why ingress/web                      check its hosts, certificates and Services',
    'flotilla why machine/m1',
    'flotilla why controlplane/backup              also: store, leader, disk, certificates, credentials, versions',
  ])
}

export function addVersionCommand(program: Command, io: Io, version: string): void {
  const command = withKubeconfig(program.command('version').description('print the client and server versions'))
    .option('--client', 'do not contact the server')
    .addOption(jsonOutputOption())
    .action(async (options) => (await import('./version.ts')).showVersion(io, version, options))
  withExamples(command, ['flotilla version', 'flotilla version --client -o json'])
}
