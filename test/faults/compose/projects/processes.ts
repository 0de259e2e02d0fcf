/** The main process: its arguments, environment, user and privileges. */
import { PROBE_IMAGE, type Probe, type ProbedProject } from '../probe.ts'

const COMPOSE_FILE = `
services:
  defaults:
    image: ${PROBE_IMAGE}
  settings:
    image: ${PROBE_IMAGE}
    command: ['$$HOME', '$$(PLAIN)', '$$$$(PLAIN)', '$$$$', '\${FROM_DOT_ENV}', '', 'two words', "two\\nlines", 'é']
    env_file: settings.env
    environment:
      PLAIN: plain
      OVERRIDDEN: project
      UNSET_IN_PROJECT:
      UNSET_EVERYWHERE:
      FROM_DOT_ENV:
      EMPTY: ''
      DOLLARS: 'a$$b $$$$ $$'
      REFERENCE: '$$(PLAIN) $$$$(PLAIN)'
      LINES: "one\\ntwo\\n"
      NUMBER: 42
      BOTH: environment
      dotted.name: é
    user: app
    working_dir: /created/on/start
    hostname: short
  entrypoint:
    image: ${PROBE_IMAGE}
    entrypoint: /bin/app --flag '$$(NAME) quoted'
    user: '1234'
    hostname: shop.example.com
    cap_drop: [NET_RAW, CAP_MKNOD]
    security_opt: ['no-new-privileges:true']
    tty: true
  no-entrypoint:
    image: ${PROBE_IMAGE}
    entrypoint: []
    command: /bin/app alone
    user: app:other
  known-number:
    image: ${PROBE_IMAGE}
    user: '1000'
  numbers:
    image: ${PROBE_IMAGE}
    user: 1234:5678
    group_add: ['4000']
`

/** Prints each entry of a file in /proc on one line, in brackets, with "~" for a line break. */
const listEntries = (file: string) => `tr '\\n\\0' '~\\n' <$MAIN/${file} | sed 's/.*/[&]/'`
const readStatus = (fields: string) => `grep -E '^(${fields}):' $MAIN/status | xargs`

const ARGUMENTS = `${listEntries('cmdline')} | tail -n +3 | tr -d '\\n'`
const ENVIRONMENT = `${listEntries('environ')} | grep -vE '^.(HOSTNAME|KUBERNETES_[A-Z0-9_]*|UNSET_IN_PROJECT)=' | sort`
const IDENTITY = `awk '/^[UG]id:/ { print $2 }' $MAIN/status | xargs; ${listEntries('environ')} | grep '^.HOME='`
/** Whether the list repeats the primary group depends on the version of Docker. */
const GROUPS = `awk '/^Gid:/ { print $2 } /^Groups:/ { for (i = 2; i <= NF; i++) print $i }' $MAIN/status | sort -nu | xargs`
const PRIVILEGES = readStatus('CapBnd|NoNewPrivs')

function probeUser(service: string, user: string, identity: string, groups: string): Probe {
  return { name: `user: ${user}`, service, script: `${IDENTITY}; ${GROUPS}`, expected: `${identity}\n${groups}` }
}

const ARGUMENT_PROBES: readonly Probe[] = [
  { name: "the image's command", service: 'defaults', script: ARGUMENTS, expected: '[from][image]' },
  {
    name: 'dollar signs, empty arguments and line breaks in a command',
    service: 'settings',
    script: ARGUMENTS,
    expected: '[$HOME][$(PLAIN)][$$(PLAIN)][$$][dot-env][][two words][two~lines][é]',
  },
  {
    name: "an entrypoint discards the image's command",
    service: 'entrypoint',
    script: ARGUMENTS,
    expected: '[--flag][$(NAME) quoted]',
  },
  {
    name: "an empty entrypoint discards the image's",
    service: 'no-entrypoint',
    script: ARGUMENTS,
    expected: '[alone]',
  },
]

const ENVIRONMENT_PROBES: readonly Probe[] = [
  {
    name: "the image's environment, without variables for other services",
    service: 'defaults',
    script: ENVIRONMENT,
    expected: '[FROM_IMAGE=image]\n[HOME=/root]\n[OVERRIDDEN=image]\n[PATH=/bin]',
  },
  {
    name: 'dollar signs, line breaks, and empty and unset variables',
    service: 'settings',
    script: ENVIRONMENT,
    expected: [
      '[BOTH=environment]',
      '[DOLLARS=a$b $$ $]',
      '[EMPTY=]',
      '[FROM_DOT_ENV=dot-env]',
      '[FROM_FILE=single $quoted]',
      '[FROM_IMAGE=image]',
      '[HOME=/home/app]',
      '[LINES=one~two~]',
      '[NUMBER=42]',
      '[OVERRIDDEN=project]',
      '[PATH=/bin]',
      '[PLAIN=plain]',
      '[REFERENCE=$(PLAIN) $$(PLAIN)]',
      '[dotted.name=é]',
    ].join('\n'),
  },
  {
    name: 'a variable of the image that the project lists without a value',
    service: 'settings',
    script: `${listEntries('environ')} | grep UNSET_IN_PROJECT || echo unset`,
    expected: 'unset',
    acceptedDifference: {
      onFlotilla: '[UNSET_IN_PROJECT=image]',
      reason: 'a pod cannot remove a variable of its image',
    },
  },
  {
    name: "variables with the API server's address",
    service: 'defaults',
    script: `${listEntries('environ')} | grep -c '^.KUBERNETES_'`,
    expected: '0',
    acceptedDifference: { onFlotilla: /^[1-9]$/, reason: 'every pod has them, as in Kubernetes' },
  },
  { name: 'no credentials are mounted', service: 'defaults', script: 'grep -c secrets /proc/mounts', expected: '0' },
]

const IDENTITY_PROBES: readonly Probe[] = [
  probeUser('defaults', "the image's", '0 0\n[HOME=/root]', '0'),
  probeUser('settings', 'a name', '1000 1001\n[HOME=/home/app]', '1001 2000'),
  probeUser('no-entrypoint', 'a name and a group', '1000 3000\n[HOME=/home/app]', '3000'),
  probeUser('known-number', 'a number that the image knows', '1000 1001\n[HOME=/home/app]', '1001 2000'),
  probeUser('entrypoint', 'an unknown number', '1234 0\n[HOME=/]', '0'),
  probeUser('numbers', 'two numbers, and group_add', '1234 5678\n[HOME=/]', '4000 5678'),
  { name: "the image's working directory", service: 'defaults', script: 'readlink $MAIN/cwd', expected: '/www' },
  { name: 'working_dir', service: 'settings', script: 'readlink $MAIN/cwd', expected: '/created/on/start' },
  { name: 'hostname', service: 'settings', script: 'hostname; echo $HOSTNAME', expected: 'short\nshort' },
  {
    name: 'a hostname with dots',
    service: 'entrypoint',
    script: 'hostname; cat /etc/hostname; [ "$(hostname -i)" = $entrypoint_address ] && echo resolves',
    expected: 'shop.example.com\nshop.example.com\nresolves',
  },
  {
    name: 'the default hostname',
    service: 'defaults',
    script: 'hostname',
    expected: /^[0-9a-f]{12}$/,
    acceptedDifference: { onFlotilla: /^defaults-/, reason: "it is the pod's name instead of the container's ID" },
  },
]

const PRIVILEGE_PROBES: readonly Probe[] = [
  { name: 'the main process is PID 1', service: 'defaults', script: 'echo $MAIN', expected: '/proc/1' },
  {
    name: 'default capabilities',
    service: 'defaults',
    script: PRIVILEGES,
    expected: 'CapBnd: 00000000a80425fb NoNewPrivs: 0',
  },
  {
    name: 'cap_drop and no-new-privileges',
    service: 'entrypoint',
    script: PRIVILEGES,
    expected: 'CapBnd: 00000000a00405fb NoNewPrivs: 1',
  },
  { name: "Docker's seccomp profile", service: 'defaults', script: readStatus('Seccomp'), expected: 'Seccomp: 2' },
  {
    name: 'any user may listen on a low port',
    service: 'settings',
    script: 'cat /proc/sys/net/ipv4/ip_unprivileged_port_start',
    expected: '0',
  },
  { name: 'tty', service: 'entrypoint', script: 'readlink $MAIN/fd/1', expected: '/dev/pts/0' },
]

export const PROCESSES: ProbedProject = {
  name: 'processes',
  files: {
    'compose.yaml': COMPOSE_FILE,
    '.env': 'FROM_DOT_ENV=dot-env\n',
    'settings.env': "FROM_FILE='single $quoted'\r\nBOTH=file\r\n",
  },
  services: ['entrypoint'],
  probes: [...ARGUMENT_PROBES, ...ENVIRONMENT_PROBES, ...IDENTITY_PROBES, ...PRIVILEGE_PROBES],
}
