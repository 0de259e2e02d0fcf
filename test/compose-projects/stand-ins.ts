/**
 * Derives stand-in images from a project: busybox with the users, entrypoints and health check programs that it names.
 * A stand-in accepts any command. It exits if that is the command of a task, and otherwise responds with its host name
 * on `NAME_PORT` and on its published ports.
 */
import { posix } from 'node:path'
import type { ImageDefinition } from '../support/compose/image-archive.ts'
import { isAwaited, isTask, type Project, type Service } from './project.ts'

export const NAME_PORT = 7999
export const ENTRYPOINT = '/bin/stand-in'

const PROGRAMS = '/usr/local/bin'
const FIRST_ID = 900
const IS_SERVING = `/bin/busybox nc 127.0.0.1 ${NAME_PORT} </dev/null >/dev/null`
/** These keep their meaning in a health check, and in an entrypoint. */
const SHELL_WORDS = new Set(['[', 'test', 'grep', 'exit', 'true', 'false', 'echo', 'cat', 'sh'])
const NANOSECONDS_PER_SECOND = 1e9

const quote = (word: string) => `'${word.replaceAll("'", "'\\''")}'`
const unique = <T>(items: readonly T[]) => [...new Set(items)]

/** The name of the stand-in. A service that only has `build` gets a Dockerfile that starts from it. */
export function standInName(project: Project, service: Service): string {
  return service.image ?? `stand-in/${project.name}-${service.name}:1`
}

function buildEntrypoint(project: Project, services: readonly Service[]): string {
  const taskCommands = services.filter((service) => isTask(project, service)).map(({ command }) => command ?? [])
  const tcpPorts = services.flatMap(({ ports = [] }) => ports).filter(({ protocol }) => protocol === 'tcp')
  // The health checks test the last one.
  const ports = unique([...tcpPorts.map(({ target }) => target), NAME_PORT])
  return [
    '#!/bin/ash',
    ...taskCommands.map((command) => `[ "$*" != ${quote(command.join(' '))} ] || exit 0`),
    "trap 'exit 0' TERM",
    ...ports.map((port) => `/bin/nc -ll -p ${port} -e /bin/hostname &`),
    'wait',
    '',
  ].join('\n')
}

/** The programs that a health check runs, and the texts that it looks for in their output. */
function analyzeHealthCheck({ healthcheck }: Service): { programs: string[]; outputs: string[] } {
  const [form, first = ''] = healthcheck?.test ?? []
  if (form === 'CMD') return { programs: [first], outputs: [] }
  if (form !== 'CMD-SHELL') return { programs: [], outputs: [] }
  const programs = first.split(/[|&;]|\$\(/).map((command) => command.trim().split(' ')[0] ?? '')
  const comparisons = first.matchAll(/(?:grep(?: -q)?| =) (?:'([^']{1,200})'|(\w{1,200}))/g)
  const outputs = [...comparisons].map(([, quoted, bare]) => (quoted ?? bare ?? '').replace(/[[\]\\]/g, ''))
  return { programs: programs.filter((program) => program !== ''), outputs }
}

function buildPrograms(services: readonly Service[]): Record<string, string> {
  const scripts = new Map<string, string>()
  const checks = services.map(analyzeHealthCheck)
  for (const program of unique(checks.flatMap(({ programs }) => programs))) {
    const outputs = checks.filter(({ programs }) => programs.includes(program)).flatMap((check) => check.outputs)
    scripts.set(program, `#!/bin/ash\n${IS_SERVING} && echo ${quote(unique(outputs).join(' '))}\n`)
  }
  for (const { entrypoint } of services)
    if (entrypoint?.[0]) scripts.set(entrypoint[0], `#!/bin/ash\nexec ${ENTRYPOINT} "$@"\n`)
  const replaced = [...scripts].filter(([program]) => !SHELL_WORDS.has(posix.basename(program)))
  const files = replaced.map(([program, script]) => [posix.resolve(PROGRAMS, program), script])
  return { ...Object.fromEntries(files), '/bin/sh': buildShell(replaced.map(([program]) => program)) }
}

/** busybox's shell prefers its own applets to the PATH, so functions select the stand-ins. */
function buildShell(programs: readonly string[]): string {
  const functions = programs
    .filter((name) => /^[a-z]+$/.test(name))
    .map((name) => `${name}() { ${PROGRAMS}/${name}; };`)
  return `#!/bin/ash
[ "$1" = -c ] || exec /bin/ash "$@"
script=$2
shift 2
exec /bin/ash -c ${quote(functions.join(' '))}"$script" "$@"
`
}

function buildAccounts(services: readonly Service[]): Record<string, string> {
  const parts = services.flatMap(({ user }) => user?.split(':') ?? [])
  const names = unique(['root', ...parts.filter((part) => Number.isNaN(Number(part)))])
  const accounts = names.map((name, index) => ({ name, id: index === 0 ? 0 : FIRST_ID + index }))
  return {
    '/etc/passwd': accounts.map(({ name, id }) => `${name}:x:${id}:${id}::/:/bin/sh\n`).join(''),
    '/etc/group': accounts.map(({ name, id }) => `${name}:x:${id}:\n`).join(''),
  }
}

function reliesOnImageHealthCheck(project: Project, service: Service): boolean {
  const { healthcheck } = service
  if (healthcheck?.test !== undefined || healthcheck?.disable) return false
  return healthcheck !== undefined || isAwaited(project, service, 'service_healthy')
}

export function deriveStandIns(project: Project): ImageDefinition[] {
  return unique(project.services.map((service) => standInName(project, service))).map((name) => {
    const services = project.services.filter((service) => standInName(project, service) === name)
    const hasHealthCheck = services.some((service) => reliesOnImageHealthCheck(project, service))
    const Healthcheck = { Test: ['CMD-SHELL', IS_SERVING], Interval: 2 * NANOSECONDS_PER_SECOND }
    return {
      name,
      files: {
        [ENTRYPOINT]: buildEntrypoint(project, services),
        ...buildPrograms(services),
        ...buildAccounts(services),
      },
      config: { Env: [`PATH=${PROGRAMS}:/bin`], Entrypoint: [ENTRYPOINT], ...(hasHealthCheck && { Healthcheck }) },
    }
  })
}
