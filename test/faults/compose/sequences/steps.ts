/** The project of the seeded sequences, and the steps that a seed yields. Pure. */
import { seeded } from '../../../support/inputs/random.ts'
import { REGISTRY_HOST } from '../registry.ts'

const RESTART_POLICIES = {
  web: 'unless-stopped',
  cache: 'always',
  worker: 'on-failure',
  plain: undefined,
  once: 'no',
}
const SERVERS = Object.keys(RESTART_POLICIES)
/** It is never stopped or crashed, so the ledger in its volume can always be read. */
export const DATABASE = 'db'
export const TASKS = ['migrate', 'seed']
export const LEDGER = '/data/ledger'
/** A server exits with the code in this file. */
export const EXIT_FILE = '/exit'

/** Exits with 0 on SIGTERM, as databases do. */
const SERVE = `trap 'exit 0' TERM; until [ -s ${EXIT_FILE} ]; do sleep 0.3; done
code=$$(cat ${EXIT_FILE}); rm ${EXIT_FILE}; exit $$code`

export type Step =
  | { readonly type: 'command'; readonly args: readonly string[] }
  | { readonly type: 'edit'; readonly service: string }
  | { readonly type: 'publish' }
  | { readonly type: 'crash'; readonly service: string; readonly code: number }
  | { readonly type: 'drain' | 'reboot' | 'power cut'; readonly machine: string }

/** `edits` has the name of a service once for each change to it. */
export function renderProject(project: string, edits: readonly string[]): string {
  const image = `${REGISTRY_HOST}/${project}`
  const define = (name: string, script: string, keys: object): [string, object] => {
    const editCount = edits.filter((edited) => edited === name).length
    const environment = { PROJECT: project, SERVICE: name, EDITS: String(editCount) }
    return [name, { image, environment, command: ['sh', '-c', script], ...keys }]
  }
  const volumes = ['data:/data']
  const afterMigration = { depends_on: { migrate: { condition: 'service_completed_successfully' } } }
  const services = [
    define(DATABASE, SERVE, { restart: 'on-failure', volumes }),
    ...TASKS.map((name) => define(name, `echo ${name} $$VERSION >>${LEDGER}`, { volumes })),
    ...Object.entries(RESTART_POLICIES).map(([name, restart]) =>
      define(name, SERVE, { restart, ...(name === 'web' && afterMigration) }),
    ),
  ]
  return JSON.stringify({ services: Object.fromEntries(services), volumes: { data: {} } })
}

/** Every sequence has each kind of step. The seed determines their order and their targets. */
export function planSteps(seed: number, machines: readonly string[]): Step[] {
  const random = seeded(seed)
  const command = (...args: string[]): Step => ({ type: 'command', args })
  const crash = (code: number): Step => ({ type: 'crash', service: random.pick(SERVERS), code })
  const up = command('up', '-d')
  const groups: Step[][] = [
    [{ type: 'edit', service: random.pick([DATABASE, ...SERVERS]) }, up],
    [crash(0), crash(1)],
    [crash(1), crash(0)],
    [command('scale', `${random.pick(['cache', 'worker', 'plain'])}=${random.pick([2, 3])}`)],
    [command('stop', random.pick(SERVERS))],
    [command('restart', random.pick(SERVERS))],
    [command('run', '--rm', '-T', 'seed', 'sh', '-c', `echo run $VERSION | tee -a ${LEDGER}; exit 3`)],
    [{ type: 'publish' }],
    ...(['drain', 'drain', 'reboot', 'power cut'] as const).map((type) => [{ type, machine: random.pick(machines) }]),
  ]
  const ranked = groups.map((steps) => ({ steps, rank: random.next() }))
  const shuffled = ranked.toSorted((a, b) => a.rank - b.rank).flatMap(({ steps }) => steps)
  return [up, ...shuffled, command('pull'), { type: 'drain', machine: random.pick(machines) }, up]
}
