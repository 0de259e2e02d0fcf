/** The top-level help: the everyday commands on one screen, and all commands with `flotilla help --all`. */
import type { Command, Help } from 'commander'

/** Sections of `flotilla --help`: the name or alias to show, and a summary that fits into 80 columns. */
const EVERYDAY: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'Get started:': {
    up: 'run a complete fleet on this host until Ctrl-C',
    machine: 'create a fleet over SSH; add, list and remove its machines',
    console: 'open the web console',
  },
  'Deploy:': {
    apply: 'create or update objects from manifests, unit files or Compose',
    compose: 'manage a Compose project: up, ps, logs, exec, run and more',
    get: 'list or show objects',
    expose: 'publish an application on a host name',
    restart: 'restart units, workloads or pods',
    undo: 'revert the last change to an object',
    delete: 'delete objects',
  },
  'Troubleshoot:': {
    status: 'list the problems of the fleet, or show the status of an object',
    why: 'trace a failure to its cause and suggest a fix',
    logs: 'show the logs of pods, units and machines',
    exec: 'run a command in a pod or on a machine',
    top: 'show CPU and memory usage',
    version: 'print the client and server versions',
  },
  'Operate:': {
    backups: 'configure the scheduled backups of all volumes and the servers',
    volume: 'back up, restore and move the data of applications',
    notify: 'send problems to a chat or a webhook',
    user: 'manage users and their credentials',
    drain: 'move workloads off a machine',
    update: 'monitor and control operating system updates',
    upgrade: 'upgrade Flotilla itself',
  },
}
const NAME_WIDTH = 10

const FOOTER = `Examples:
  flotilla up                               start three machines on this host
  flotilla apply -f manifests/quickstart/   deploy the example units
  flotilla logs deployment/web -n shop -f   follow the logs of an application

Run "flotilla help --all" for all commands and the global options,
and "flotilla COMMAND --help" for the options and examples of a command.
`

/** Sections of `flotilla help --all`, in order. */
const HELP_GROUPS: Readonly<Record<string, readonly string[]>> = {
  'Getting started:': ['up', 'down', 'console'],
  'Manage objects:': ['apply', 'compose', 'get', 'watch', 'set', 'delete', 'history', 'undo', 'image'],
  'Control units:': ['start', 'stop', 'load', 'unload', 'restart', 'reload', 'kill', 'cat'],
  'Publish sites:': ['expose', 'ingress', 'acme'],
  'Inspect and troubleshoot:': ['status', 'why', 'notify', 'journal', 'top', 'exec'],
  'Maintain machines:': [
    'cordon',
    'uncordon',
    'drain',
    'simulate',
    'rebalance',
    'reboot',
    'update',
    'upgrade',
    'machine',
  ],
  'Set up hosts:': ['os', 'install', 'uninstall', 'token', 'join', 'bootstrap', 'cloud-config'],
  'Access and security:': ['user', 'certs', 'ca', 'secrets', 'network'],
  'Storage and backup:': ['volume', 'backups', 'backup', 'restore', 'etcd'],
  'Use the etcd v2 and fleet APIs:': ['lock', 'elect', 'discovery', 'legacy-clients', 'fleet-socket'],
  'Run a single component:': ['server', 'controllers', 'agent', 'dns'],
}
const OTHER_GROUP = 'Other commands:'

/** Call it after all other commands are defined. */
export function addHelp(program: Command): void {
  program
    .command('help')
    .description('show the help of a command, or list all commands')
    .argument('[command...]', 'a command and its subcommands')
    .option('-a, --all', 'list all commands, instead of the everyday ones')
    .addHelpText('after', '\nExamples:\n  flotilla help --all\n  flotilla help volume restore')
    .action((names: string[], { all }: { readonly all?: boolean }) => {
      if (all) showAllCommands(program)
      findCommand(program, names).help()
    })
  groupCommands(program)
  program.configureHelp({ formatHelp: formatEverydayHelp })
}

/** Makes the program's help list every command. */
export function showAllCommands(program: Command): Command {
  return program.configureHelp({})
}

function formatEverydayHelp(program: Command, help: Help): string {
  const sections = Object.entries(EVERYDAY).map(([title, summaries]) => {
    const lines = Object.entries(summaries).map(([name, summary]) => `  ${name.padEnd(NAME_WIDTH)}${summary}`)
    return [title, ...lines].join('\n')
  })
  const description = help.boxWrap(program.description(), help.helpWidth ?? 80)
  return [`Usage: ${help.commandUsage(program)}`, description, ...sections, FOOTER].join('\n\n')
}

/** Words after a command without subcommands are its arguments, and are ignored. */
function findCommand(parent: Command, [name, ...rest]: readonly string[]): Command {
  if (name === undefined || parent.commands.length === 0) return parent
  const command = parent.commands.find((each) => each.name() === name || each.aliases().includes(name))
  return command ? findCommand(command, rest) : parent.error(`error: unknown command '${name}'`)
}

/** Commander orders help groups by their first command, so the commands are sorted as well. */
function groupCommands(program: Command): void {
  const groups = Object.entries(HELP_GROUPS)
  const order = groups.flatMap(([, names]) => names)
  const rank = (command: Command) => (order.includes(command.name()) ? order.indexOf(command.name()) : order.length)
  for (const command of program.commands)
    command.helpGroup(groups.find(([, names]) => names.includes(command.name()))?.[0] ?? OTHER_GROUP)
  ;(program.commands as Command[]).sort((a, b) => rank(a) - rank(b))
}
