/** `flotilla drain`, `cordon`, `uncordon`, `simulate`, `machine list` and `machine remove`. */
import { type Command, Option } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'
import { jsonOutputOption } from '../terminal/options.ts'

export function addMachineCommands(program: Command, io: Io = processIo): void {
  addDrain(program, io)
  addCordon(program, io)
  addUncordon(program, io)
  addSimulate(program, io)
}

function addDrain(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('drain').description('move workloads off a machine, respecting disruption budgets'),
  )
    .argument('<machine>', 'machine name')
    .option('--timeout <duration>', 'how long to wait for the drain; 0 means no limit', '0')
    .option('--parallel <count>', 'maximum number of units to move at once (default: 4)')
    .option('--move-volumes', 'first move its volumes and unit state to other machines; --timeout excludes the copying')
    .option('--dry-run', 'print where the workloads would go; exit with 1 if one would be down or blocked')
    .addOption(
      new Option('--cancel', 'cancel the drain and uncordon the machine').conflicts(['dryRun', 'parallel', 'output']),
    )
    .addOption(jsonOutputOption())
    .action((machine, options) =>
      options.dryRun
        ? runSimulation(io, 'drain', [machine], options)
        : runClient(io, options, async (session) => (await import('./drain.ts')).drain(session, machine, options)),
    )
  withExamples(command, [
    'flotilla drain m1',
    'flotilla drain m1 --parallel 1 --timeout 5m',
    'flotilla drain m1 --move-volumes',
    'flotilla drain m1 --cancel',
    'flotilla uncordon m1          make it schedulable again',
  ])
}

function addCordon(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('cordon').description('mark machines as unschedulable; running workloads stay'),
  )
    .argument('<machine...>', 'machine names')
    .action((machines, options) =>
      runClient(io, options, async (session) => (await import('./drain.ts')).cordon(session, machines)),
    )
  withExamples(command, ['flotilla cordon m1'])
}

function addUncordon(program: Command, io: Io): void {
  const command = withKubeconfig(
    program.command('uncordon').description('mark machines as schedulable, and end any drain, removal or hold-back'),
  )
    .argument('<machine...>', 'machine names')
    .action((machines, options) =>
      runClient(io, options, async (session) => (await import('./drain.ts')).uncordon(session, machines)),
    )
  withExamples(command, ['flotilla uncordon m1'])
}

const runSimulation = (io: Io, what: 'failure' | 'drain' | 'update', words: readonly string[], options: object) =>
  runClient(io, options, async (session) => (await import('./simulate.ts')).simulate(session, what, words, options))

function addSimulate(program: Command, io: Io): void {
  const parent = program.command('simulate').description('predict what would be down; exit with 1 if anything would')
  const add = (name: string, description: string, example: string) =>
    withExamples(withKubeconfig(parent.command(name).description(description)), [`flotilla simulate ${example}`])
  add('failure', 'predict the loss of machines', 'failure m1 m2')
    .argument('[machine...]', 'machines that are lost together')
    .option('--zone <name>', 'lose all machines of a zone')
    .option('--each', 'lose each machine in turn')
    .addOption(jsonOutputOption())
    .action((words, options) => runSimulation(io, 'failure', words, options))
  add('update', 'predict a rolling reboot under the UpdatePolicies', 'update -o json')
    .addOption(jsonOutputOption())
    .action((options) => runSimulation(io, 'update', [], options))
}

export function addMachineListCommand(machine: Command, io: Io): void {
  const list = withKubeconfig(machine.command('list').description('list the machines (same as get machines)'))
    .addOption(new Option('-o, --output <format>', 'output format').choices(['wide', 'json', 'yaml', 'name']))
    .option('-l, --selector <labels>', 'label selector, such as disk=ssd')
    .option('--no-headers', 'omit the column headers')
    .action((options) =>
      runClient(io, options, async (session) =>
        (await import('../objects/get.ts')).get(session, ['machines.flotilla.dev'], options),
      ),
    )
  withExamples(list, ['flotilla machine list', 'flotilla machine list -o wide -l disk=ssd'])
}

export function addMachineRemoveCommand(machine: Command, io: Io): void {
  const remove = withKubeconfig(
    machine
      .command('remove')
      .description('drain a machine, revoke its credentials and remove its etcd member, if it is a server'),
  )
    .argument('<machine>', 'machine name')
    .option('--timeout <duration>', 'how long to wait; the removal continues afterward; 0 means no limit', '5m')
    .option('--move-volumes', 'first move its volumes and unit state to other machines; --timeout excludes the copying')
    .option('--force', 'skip the drain, for a machine that is permanently gone')
    .option('--keep-server', 'remove only the Machine, and leave the server and etcd member on its host running')
    .addOption(new Option('--cancel', 'cancel the removal and uncordon the machine').conflicts('force'))
    .action((name, options) =>
      runClient(io, options, async (session) => (await import('./drain.ts')).removeMachine(session, name, options)),
    )
  withExamples(remove, [
    'flotilla machine remove m1',
    'flotilla machine remove m1 --move-volumes',
    'flotilla machine remove m1 --force',
    'flotilla machine remove m1 --cancel',
  ])
}
