/** Points from the commands that users of kubectl, systemctl and Docker try to the ones that do the job. */
import type { Command } from 'commander'
import { PROJECT_LABEL } from '../../../crds/keys/compose.ts'

const useKubectl = (verb: string): string => `Use "kubectl ${verb}", which works with the same kubeconfig.`
const KUBECTL_VERBS = [
  ...['annotate', 'api-resources', 'attach', 'auth', 'autoscale', 'config', 'cp', 'diff', 'edit', 'explain'],
  ...['label', 'patch', 'port-forward', 'proxy', 'taint', 'wait', 'set image', 'set env'],
]
const useCompose = (verb: string): string => `Use "docker compose ${verb}", which does not involve the fleet.`
const LOCAL_COMPOSE_VERBS = ['config', 'convert', 'push', 'publish', 'bridge']
const COPY_FILES = 'Use "kubectl cp", or pipe the files through "flotilla compose exec SERVICE tar".'
const LIST_OBJECTS = 'Use "flotilla get units" or "flotilla get pods -A".'
const LIST_MACHINES = 'Use "flotilla machine list".'
const APPLY = 'Use "flotilla apply -f FILE", which accepts manifests, unit files and Compose files.'
const DELETE = 'Use "flotilla delete KIND NAME".'
const DESCRIBE =
  'Use "flotilla status KIND/NAME" for the state, "flotilla why KIND/NAME" for the cause and the Events, or "kubectl describe".'
const UNDO = 'Use "flotilla undo KIND/NAME"; "flotilla history KIND/NAME" lists the revisions.'
const LIST_BACKUPS =
  'Use "flotilla volume list" for the backups of volumes, and "flotilla why controlplane/backup" for those of the servers.'

/** The advice for each command that does not exist, by the words after `flotilla`. */
export const EQUIVALENTS: ReadonlyMap<string, string> = new Map([
  ...KUBECTL_VERBS.map((verb) => [verb, useKubectl(verb)] as const),
  ...LOCAL_COMPOSE_VERBS.map((verb) => [`compose ${verb}`, useCompose(verb)] as const),
  ...Object.entries({
    describe: DESCRIBE,
    inspect: DESCRIBE,
    scale: 'Use "flotilla set replicas KIND/NAME COUNT", "flotilla compose scale SERVICE=2" or "kubectl scale".',
    rollout:
      'Use "flotilla status KIND/NAME", "flotilla restart KIND/NAME", "flotilla history KIND/NAME" or "flotilla undo KIND/NAME", or "kubectl rollout".',
    rollback: `${UNDO} For a Compose project, use "flotilla compose rollback".`,
    revert: UNDO,
    create: APPLY,
    deploy: APPLY,
    run: 'Use "flotilla compose run SERVICE COMMAND" for a Compose service, or "kubectl run" for a bare image.',
    pull: 'Use "flotilla compose pull".',
    submit: APPLY,
    rm: DELETE,
    remove: DELETE,
    destroy: DELETE,
    ps: `${LIST_OBJECTS} For a Compose project, use "flotilla compose ps".`,
    ls: LIST_OBJECTS,
    list: LIST_OBJECTS,
    'list-units': 'Use "flotilla get units".',
    'list-machines': LIST_MACHINES,
    node: LIST_MACHINES,
    nodes: LIST_MACHINES,
    events: 'Use "flotilla get events -A".',
    'cluster-info': 'Use "flotilla status" or "flotilla version".',
    ssh: 'Use "flotilla exec -it MACHINE -- bash".',
    init: 'Use "flotilla machine init HOST" for a fleet on your hosts, or "flotilla up" for one on this host.',
    'compose attach': 'Use "flotilla compose logs -f SERVICE", or "kubectl attach".',
    'compose build': 'Use "flotilla compose up", which builds and deploys, or "docker compose build" to only build.',
    'compose commit': 'Change the Dockerfile instead, and use "flotilla compose up".',
    'compose cp': COPY_FILES,
    'compose export': COPY_FILES,
    'compose create': 'Use "flotilla compose up -d", or "flotilla compose up --dry-run" to start nothing.',
    'compose events': 'Use "flotilla get events -n PROJECT -w".',
    'compose images': 'Use "flotilla compose ps -a", which lists the images.',
    'compose kill': 'Use "flotilla compose stop -t 0", or "flotilla compose exec SERVICE kill -HUP 1" for a signal.',
    'compose ls': `Use "flotilla get pods -A -l ${PROJECT_LABEL}"; each namespace is a project. For a single one, use "flotilla compose -p PROJECT ps".`,
    'compose pause': 'Use "flotilla compose stop".',
    'compose unpause': 'Use "flotilla compose start".',
    'compose port': 'Use "flotilla compose ps", which lists the ports.',
    'compose rm': 'Use "flotilla compose down SERVICE".',
    'compose stats': 'Use "flotilla top namespace/PROJECT".',
    'compose top': 'Use "flotilla compose exec SERVICE ps".',
    'compose version': 'Use "flotilla version".',
    'compose volumes': 'Use "flotilla volume list -n PROJECT".',
    'compose wait': 'Use "flotilla compose run SERVICE", which waits and returns the exit code.',
    'compose watch': 'Use "flotilla compose up -d" after each change.',
    'set resources':
      'Use "flotilla set requests KIND/NAME --memory SIZE", or "flotilla set limits KIND/NAME --memory SIZE".',
    'backups status': LIST_BACKUPS,
    'backups list': LIST_BACKUPS,
    'backups ls': LIST_BACKUPS,
    'backups create': 'Use "flotilla volume backup pvc/NAME" for a volume, or "flotilla backup FILE" on a server.',
    'backups restore': 'Use "flotilla volume restore pvc/NAME" for a volume, or "flotilla restore FILE" on a server.',
    'backups check': 'Use "flotilla volume check pvc/NAME".',
    'backups schedule': 'Use "flotilla volume schedule".',
    'volume status': 'Use "flotilla volume list".',
    'machine status': 'Use "flotilla machine list" or "flotilla why machine/NAME".',
    'machine drain': 'Use "flotilla drain MACHINE".',
    'machine reboot': 'Use "flotilla reboot MACHINE".',
    'ingress list': 'Use "flotilla get ingresses -A".',
    'ingress status': 'Use "flotilla get ingresses -A" or "flotilla why ingress/NAME".',
    'notify status': 'Use "flotilla notify list".',
    'secrets list': 'Use "flotilla get secrets".',
  }),
])

/** Commander's own report, which suggests a similar spelling. Its type declarations omit the method. */
interface ReportsUnknownCommand {
  unknownCommand(): never
}

/** Applies to the command and all its groups. Call it after they are defined. */
export function addEquivalents(group: Command, prefix = ''): void {
  if (group.commands.length === 0) return
  group.on('command:*', ([name]: readonly string[]) => {
    const advice = EQUIVALENTS.get(`${prefix}${name}`)
    if (advice === undefined) (group as unknown as ReportsUnknownCommand).unknownCommand()
    group.error(`error: unknown command '${name}'\n${advice}`, { code: 'commander.unknownCommand' })
  })
  for (const command of group.commands) addEquivalents(command, `${prefix}${command.name()} `)
}
