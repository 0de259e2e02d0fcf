/**
 * Every command is in exactly one of these lists, which determine the conventions that it must follow. A new read command
 * also needs a case in `test/integration/cli/json-output.test.ts`.
 */

/** They only report, and their objects may have a namespace. */
export const NAMESPACED_READS = [
  'get',
  'watch',
  'history',
  'status',
  'why',
  'journal',
  'top',
  'volume list',
  'volume files',
  'image list',
  'acme status',
]

/** They only report, at least when they get no option, and their objects have no namespace. */
export const FLEET_READS = [
  ...['version', 'cat', 'machine list', 'token list', 'user list', 'notify list', 'certs', 'backups key'],
  ...['ca status', 'secrets status', 'network status', 'update status', 'legacy-clients status'],
  ...['acme zone list', 'ingress trust', 'ingress dns status', 'etcd members', 'etcd status'],
  ...['simulate failure', 'simulate update', 'cloud-config validate'],
]

/** They change or run something, and their objects may have a namespace. */
export const NAMESPACED_ACTIONS = [
  ...['apply', 'delete', 'undo', 'restart', 'exec', 'expose', 'user create', 'image load', 'image remove'],
  ...['set application', 'set requests', 'set limits', 'set probe', 'set replicas', 'set spread', 'set budget'],
  ...['volume backup', 'volume restore', 'volume revert', 'volume discard', 'volume move'],
  ...['volume import', 'volume export', 'volume check', 'volume reset', 'volume accept', 'volume delete-files'],
]

/** They change or run something, and their objects have no namespace. */
export const FLEET_ACTIONS = [
  ...['up', 'down', 'console', 'server', 'controllers', 'agent', 'dns'],
  ...['start', 'stop', 'load', 'unload', 'reload', 'kill', 'set failover', 'set isolation'],
  ...['ingress add-class', 'ingress exclude', 'ingress include'],
  ...['ingress dns add', 'ingress dns remove', 'ingress dns set-address'],
  ...['acme enable', 'acme disable', 'acme zone set', 'acme zone remove', 'notify add', 'notify test', 'notify remove'],
  ...['cordon', 'uncordon', 'drain', 'rebalance', 'reboot', 'upgrade', 'network set'],
  ...['update window', 'update pause', 'update resume', 'update approve', 'update rollback', 'update init'],
  ...['update example', 'os build', 'os run', 'os install', 'os publish'],
  ...['machine init', 'machine add', 'machine live-restore', 'machine auto-updates', 'machine remove'],
  ...['install server', 'install agent', 'install cloud-config', 'uninstall', 'join', 'bootstrap'],
  ...['cloud-config apply', 'cloud-config network', 'token create', 'token delete', 'user remove', 'user rotate'],
  ...['ca rotate', 'ca finish', 'secrets rotate', 'etcd remove', 'etcd defrag', 'etcd disarm'],
  ...[
    'backup',
    'restore',
    'backups enable',
    'backups disable',
    'backups rotate-key',
    'backups restic',
    'volume schedule',
  ],
  ...['lock', 'elect', 'discovery new', 'legacy-clients allow', 'legacy-clients deny'],
  ...['fleet-socket enable', 'fleet-socket disable'],
]

/** They only report on a Compose project. As in Compose, `-p` before the subcommand selects it. */
const PROJECT_READS = ['compose ps', 'compose logs']

/** They change a Compose project, or run something in it. */
const PROJECT_ACTIONS = [
  ...['compose up', 'compose down', 'compose exec', 'compose run', 'compose restart', 'compose stop'],
  ...['compose start', 'compose scale', 'compose pull', 'compose rollback'],
]

/** They print text that is not data. */
export const TEXT_COMMANDS = ['help', 'completion']

/** Internal commands, and previous names. */
export const HIDDEN_COMMANDS = [
  ...['__complete', '__check-upgrade', 'update __download'],
  ...['volume enable-backups', 'volume disable-backups', 'volume key', 'volume rotate-key', 'volume restic'],
]

export const READ_COMMANDS = [...NAMESPACED_READS, ...FLEET_READS, ...PROJECT_READS]
export const ACTIONS = [...NAMESPACED_ACTIONS, ...FLEET_ACTIONS, ...PROJECT_ACTIONS]
export const PROJECT_COMMANDS = [...PROJECT_READS, ...PROJECT_ACTIONS]
export const NAMESPACED_COMMANDS = [...NAMESPACED_READS, ...NAMESPACED_ACTIONS]
