/** Unit commands, modeled on systemctl and fleetctl. */
import type { Command } from 'commander'
import { withNamespace, withNamespaceAndTail } from '../client/namespace-options.ts'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import { addWhyCommand } from '../status/commands.ts'
import { type Io, processIo } from '../terminal/io.ts'
import { jsonOutputOption } from '../terminal/options.ts'
import type { DesiredState } from './desired-state.ts'

export function addUnitCommands(program: Command, io: Io = processIo): void {
  addTop(program, io)
  addJournal(program, io)
  addWhyCommand(program, io)
  addExec(program, io)
  addCat(program, io)
  addReload(program, io)
  addRestart(program, io)
  addKill(program, io)
  addDesiredStates(program, io)
}

function addTop(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('top').description('show CPU and memory usage; in a terminal, refreshes until you press q'),
  )
    .argument(
      '[what...]',
      'machines (default), units, pods, a workload kind, ingresses, volumes, or KIND/[NAMESPACE/]NAME',
    )
    .option('--since <time>', 'summarize a period of the last 7 days, such as 12h or 03:00')
    .option('--until <time>', 'end of the period, which is an hour long without --since')
    .option('--sort-by <what>', 'sort by cpu, memory or name', 'cpu')
    .option('-l, --selector <labels>', 'label selector, such as app=web')
    .option('-n, --namespace <name>', 'namespace of the pods or workloads')
    .option('-A, --all-namespaces', 'pods or workloads of all namespaces')
    .option('--once', 'print once and exit, even in a terminal')
    .option('-o, --output <format>', 'output format: json')
    .action((what, options) =>
      runClient(io, options, async (session) => (await import('../status/top.ts')).top(session, what, options)),
    )
  withExamples(command, [
    'flotilla top',
    'flotilla top units --sort-by memory',
    'flotilla top pods -A',
    'flotilla top deployments -A                  the total of each Deployment',
    'flotilla top deployment/shop web@.service    their pods and instances',
    'flotilla top deployments --since 12h         means, and peaks with their times',
    'flotilla top ingresses --since 7d            requests, errors and latency',
    'flotilla top units --once | head -5',
  ])
}

function addJournal(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('journal').alias('logs').description('show the logs of units, pods and machines, merged by time'),
  )
    .argument(
      '[what...]',
      'units (".service" is optional), KIND/[NAMESPACE/]NAME of pods, workloads, Services or Ingresses, or machine/NAME',
    )
    .option('-f, --follow', 'stream new lines, following units that move and pods that are replaced')
    .option('-l, --selector <labels>', 'label selector for units, such as app=web')
    .option('-c, --container <name>', 'show only this container of each pod (default: all)')
    .option('--since <when>', 'show entries since a time, also of deleted pods: 12h, 03:00, "2026-12-18 13:00"')
    .option('--until <when>', 'show entries before a time')
    .option('--grep <pattern>', 'show entries that match an RE2 regular expression; (?i) ignores case')
    .option('--after-cursor <cursor>', 'show entries after this cursor (see -o json)')
    .option('-o, --output <format>', 'output format: short, json or cat (messages only)', 'short')
    .action((words, options) =>
      runClient(io, options, async (session) =>
        (await import('../journal/journal.ts')).journal(session, words, options),
      ),
    )
  withNamespaceAndTail(command, 'number of recent lines, or "all" (default: all; 10 with -f)')
  withExamples(command, [
    'flotilla logs deployment/shop -n shop --tail 20',
    'flotilla journal web.service -n 20',
    'flotilla journal -f web',
    'flotilla journal web@.service -f              all current and future instances',
    'flotilla logs deployment/shop --since 12h --grep error',
    'flotilla logs namespace/shop --since 03:00 --until 03:15',
    'flotilla journal machine/m1 -f',
    'flotilla logs ingress/shop -f                 its requests, from all machines',
    'flotilla logs deployment/shop db.service -f   pods and a unit in one stream',
    'flotilla logs cronjob/billing/report -n 50    a CronJob in the namespace "billing"',
  ])
}

function addExec(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('exec').description('run a command in a pod or on a machine, and exit with its exit code'),
  )
    .argument(
      '<where>',
      'KIND/[NAMESPACE/]NAME of a pod, or of a workload or Service for one of its pods; a machine name, or several with commas, to run it on each in turn; or unit/NAME for the machine that runs the unit',
    )
    .argument('[command...]', 'after --: the command and its arguments')
    .option('-c, --container <name>', "container of the pod (default: the pod's default container, or its first)")
    .option('-i, --stdin', 'pass standard input to the command')
    .option('-t, --tty', 'allocate a terminal')
    .action((where, words, options) =>
      runClient(io, options, async (session) =>
        (await import('../machines/exec.ts')).exec(session, where, words, options),
      ),
    )
  withExamples(withNamespace(command), [
    'flotilla exec deployment/shop -n shop -- env',
    'flotilla exec -it pod/db-0 -c postgres -- psql',
    'flotilla exec m1,m2,m3 -- systemctl list-units --failed',
    'flotilla exec unit/web.service -- ss -ltn',
    'flotilla exec -it m1 -- bash',
    'tar c site | flotilla exec -i m1 -- tar x -C /srv',
  ])
}

function addCat(program: Command, io: Io): void {
  const command = withKubeconfig(program.command('cat').description('print unit files and their drop-ins'))
    .argument('<unit...>', 'unit names; ".service" is optional')
    .addOption(jsonOutputOption())
    .action((units, options) =>
      runClient(io, options, async (session) => (await import('./cat.ts')).cat(session, units, options)),
    )
  withExamples(command, ['flotilla cat web.service', 'flotilla cat web.service web.socket'])
}

function addRestart(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('restart').description('restart units, workloads or pods and wait until they are up'),
  )
    .argument('<what...>', 'units (".service" is optional), or KIND/[NAMESPACE/]NAME of workloads or pods')
    .option('--timeout <duration>', 'how long to wait for each workload, pod or instance; 0 means no limit', '5m')
    .option('--cancel', 'cancel the rolling restart of a replicated or Global unit')
    .action((words, options) =>
      runClient(io, options, async (session) =>
        (await import('../workloads/restart.ts')).restart(session, words, options),
      ),
    )
  withExamples(withNamespace(command), [
    'flotilla restart web.service',
    'flotilla restart web@.service             its instances, within maxUnavailable; continues after Ctrl-C',
    'flotilla restart web@.service --cancel    leave the remaining instances running',
    'flotilla restart deployment/shop -n shop  a rolling restart',
    'flotilla restart pod/billing/db-0         its StatefulSet replaces it',
  ])
}

function addReload(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('reload').description('reload the configuration of units (ExecReload=)'),
  )
    .argument('<unit...>', 'unit names; ".service" is optional. Sets reload one instance at a time')
    .action((units, options) =>
      runClient(io, options, async (session) =>
        (await import('../../../lib/domain/operations/units/unit-actions.ts')).reload(session, units),
      ),
    )
  withExamples(command, ['flotilla reload web.service'])
}

function addKill(program: Command, io: Io): void {
  const command = withKubeconfig(program.command('kill').description("send a signal to units' processes"))
    .argument('<unit...>', 'unit or set names; ".service" is optional')
    .option('-s, --signal <signal>', 'signal to send, such as SIGUSR1 or HUP', 'SIGTERM')
    .option('--kill-who <who>', 'processes to signal: main, control or all', 'all')
    .action((units, options) =>
      runClient(io, options, async (session) =>
        (await import('../../../lib/domain/operations/units/unit-actions.ts')).kill(session, units, options),
      ),
    )
  withExamples(command, ['flotilla kill -s HUP --kill-who main web.service', 'flotilla kill -s KILL web@3.service'])
}

/** A fleetctl verb that sets a unit's desired state and waits for it. */
interface StateVerb {
  readonly verb: string
  readonly state: DesiredState
  readonly description: string
}

const STATE_VERBS: readonly StateVerb[] = [
  { verb: 'start', state: 'launched', description: 'start units (desiredState: launched)' },
  { verb: 'stop', state: 'loaded', description: 'stop units and leave them on their machines (desiredState: loaded)' },
  { verb: 'load', state: 'loaded', description: 'schedule units without starting them (desiredState: loaded)' },
  {
    verb: 'unload',
    state: 'inactive',
    description: 'stop units and remove them from their machines (desiredState: inactive)',
  },
]

function addDesiredStates(program: Command, io: Io): void {
  for (const { verb, state, description } of STATE_VERBS) {
    const command = withKubeconfig(program.command(verb).description(description))
      .argument('<unit...>', 'unit or set names; ".service" is optional')
      .option('--no-wait', 'return without waiting for the new state')
      .option('--timeout <duration>', 'how long to wait for the new state', '60s')
      .action((units, options) =>
        runClient(io, options, async (session) =>
          (await import('./desired-state.ts')).setDesiredState(session, state, units, options),
        ),
      )
    withExamples(command, [`flotilla ${verb} web.service`, `flotilla ${verb} web.service worker@.service --timeout 2m`])
  }
}
