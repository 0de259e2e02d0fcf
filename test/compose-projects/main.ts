/**
 * `npm run test:compose-projects -- DIRECTORY [NAME…]` deploys each subdirectory's Compose project to a lab fleet, with
 * stand-in images. It fails if a project neither works nor is refused before the first write.
 */
import { cpSync, existsSync, readdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { Namespace } from '../../crds/index.ts'
import { ALLOWED_PORTS } from '../../crds/keys/network.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { createUser } from '../support/auth/team.ts'
import { startUserDocker, type UserDocker } from '../support/compose/compose.ts'
import {
  COMPOSE_FLEET_REQUIREMENTS,
  type ComposeFleet,
  recordWrites,
  startComposeFleet,
} from '../support/compose/compose-fleet.ts'
import { moveToOwnNetwork } from '../support/lab/own-namespaces.ts'
import { addInstalledProgramsToPath, requirement } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { installStandIns } from './install.ts'
import { readProject } from './project.ts'
import { verifyProject } from './verify.ts'

const USAGE = 'usage: npm run test:compose-projects -- [--verbose] DIRECTORY [NAME…]'
const FILE_NAMES = ['compose.yaml', 'compose.yml', 'docker-compose.yaml', 'docker-compose.yml']
const WAIT = ['--wait', '--min-ready=1s', '--timeout=2m']

interface Outcome {
  readonly verdict: 'deployed' | 'refused' | 'failed'
  /** The reasons for a refusal or a failure. */
  readonly problems: readonly string[]
  readonly output?: string
}

const findComposeFile = (directory: string) => FILE_NAMES.find((name) => existsSync(join(directory, name)))

async function deploy(fleet: ComposeFleet, user: UserDocker, source: string, name: string): Promise<Outcome> {
  // Dockerfiles are added to the copy.
  const cwd = join(tempDir(), name)
  // A project may mount paths below "~".
  const env = { HOME: tempDir() }
  cpSync(source, cwd, { recursive: true })
  const project = await readProject(user, cwd)
  await installStandIns(fleet, user, project, cwd)
  const file = ['-f', findComposeFile(cwd) ?? '']
  const namespace = project.name.replaceAll('_', '-')
  const { admin, dataDir } = fleet.product
  // Many published projects bring their own proxy. They also mount host paths, so there is no Pod Security level.
  await admin.create(Namespace, { metadata: { name: namespace, annotations: { [ALLOWED_PORTS]: '80,443' } } })
  const { kubeconfig } = await createUser(fleet.product, namespace, { role: 'edit', namespace })
  const apply = () => fleet.tryRun(['apply', ...file, ...WAIT], { cwd, env, kubeconfig })
  const { result, writes } = await recordWrites(admin, dataDir, apply, namespace)
  const output = result.stdout + result.stderr
  if (result.code !== 0 && writes.length === 0) return { verdict: 'refused', problems: [output] }
  try {
    const problems = result.code === 0 ? await verifyProject(fleet, project, namespace) : [output]
    return { verdict: problems.length === 0 ? 'deployed' : 'failed', problems, output }
  } finally {
    await fleet.run(['delete', ...file], { cwd, env, kubeconfig })
    await fleet.waitUntilEmpty(namespace)
  }
}

async function deployAll(directory: string, names: readonly string[], isVerbose: boolean): Promise<Outcome[]> {
  await using user = await startUserDocker()
  await using fleet = await startComposeFleet(user.env)
  const outcomes: Outcome[] = []
  for (const name of names) {
    const startMs = performance.now()
    const outcome = await deploy(fleet, user, join(directory, name), name).catch(
      (error: unknown): Outcome => ({ verdict: 'failed', problems: [errorMessage(error)] }),
    )
    console.log(`${name}: ${outcome.verdict} (${Math.round((performance.now() - startMs) / 1_000)} s)`)
    const details = [...(isVerbose && outcome.output ? [outcome.output] : []), ...outcome.problems]
    for (const line of details.flatMap((text) => text.trim().split('\n'))) console.log(`  ${line}`)
    outcomes.push(outcome)
  }
  return outcomes
}

function exitWith(message: string): never {
  console.error(message)
  process.exit(2)
}

const { values, positionals } = parseArgs({ options: { verbose: { type: 'boolean' } }, allowPositionals: true })
const [argument = exitWith(USAGE), ...selected] = positionals
const directory = resolve(process.env.INIT_CWD ?? '.', argument)
const available = existsSync(directory) ? readdirSync(directory) : []
const projects = available.filter((name) => findComposeFile(join(directory, name)) !== undefined)
const unknown = selected.find((name) => !projects.includes(name))
if (projects.length === 0) exitWith(`no subdirectory of ${directory} has a Compose file\n${USAGE}`)
if (unknown !== undefined) exitWith(`unknown project "${unknown}"; choose from: ${projects.join(', ')}`)

addInstalledProgramsToPath()
const [unmet] = COMPOSE_FLEET_REQUIREMENTS.flatMap((name) => requirement(name) ?? [])
if (unmet !== undefined) exitWith(unmet)
// Without a route, no machine can pull a real image.
moveToOwnNetwork()

const outcomes = await deployAll(directory, selected.length > 0 ? selected : projects, values.verbose === true)
const count = (wanted: Outcome['verdict']) => outcomes.filter(({ verdict }) => verdict === wanted).length
console.log(`${count('deployed')} deployed, ${count('refused')} refused, ${count('failed')} failed`)
process.exitCode = count('failed') > 0 ? 1 : 0
