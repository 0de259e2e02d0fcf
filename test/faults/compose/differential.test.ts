// deadline: 600 s
/** Runs the same projects under Compose and on a fleet of two machines, and compares what their containers see. */
import * as assert from 'uvu/assert'
import { startUserDocker, type UserDocker, writeProject } from '../../support/compose/compose.ts'
import {
  COMPOSE_FLEET_REQUIREMENTS,
  type ComposeFleet,
  startComposeFleet,
} from '../../support/compose/compose-fleet.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'
import { buildProbeImages, type Probe, type ProbedProject } from './probe.ts'
import { FILES } from './projects/files.ts'
import { NETWORKS } from './projects/networks.ts'
import { PROCESSES } from './projects/processes.ts'
import { STARTUP } from './projects/startup.ts'
import { observe, openCompose, openFlotilla, type System } from './systems.ts'

moveToOwnNetwork()

const test = suiteOf('Compose and Flotilla', { needs: COMPOSE_FLEET_REQUIREMENTS })
let user: UserDocker
let fleet: ComposeFleet
let compose: System
let flotilla: System

test.before(async () => {
  user = await startUserDocker()
  const archive = await buildProbeImages(user)
  fleet = await startComposeFleet(user.env)
  await fleet.run(['image', 'load', archive])
  compose = await openCompose(user)
  flotilla = await openFlotilla(fleet)
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  await user?.[Symbol.asyncDispose]()
})

async function observeBoth(project: ProbedProject) {
  // Each system gets its own copy, because Compose creates directories in the project.
  const run = (system: System) => observe(system, project, writeProject(project.name, project.files))
  return { underCompose: await run(compose), onFlotilla: await run(flotilla) }
}

function assertOutput(actual: string, expected: string | RegExp, message: string): void {
  const isMatch = typeof expected === 'string' ? actual === expected : expected.test(actual)
  assert.ok(isMatch, `${message}; expected:\n${expected}\nbut the output is:\n${actual}`)
}

function compare({ expected, acceptedDifference }: Probe, underCompose = '', onFlotilla = ''): void {
  assertOutput(underCompose, expected, 'the probe does not describe Compose')
  if (acceptedDifference === undefined) {
    assertOutput(onFlotilla, underCompose, 'Flotilla differs from Compose')
    return
  }
  assert.is.not(onFlotilla, underCompose, 'the accepted difference is gone; remove it from the probe')
  assertOutput(onFlotilla, acceptedDifference.onFlotilla, 'this is not the accepted difference')
}

for (const project of [PROCESSES, FILES, NETWORKS, STARTUP]) {
  let observation: ReturnType<typeof observeBoth> | undefined
  for (const probe of project.probes) {
    const note = probe.acceptedDifference ? ` (differs: ${probe.acceptedDifference.reason})` : ''
    test(`${project.name}: ${probe.name}${note}`, async () => {
      observation ??= observeBoth(project)
      const { underCompose, onFlotilla } = await observation
      compare(probe, underCompose.get(probe), onFlotilla.get(probe))
    })
  }
}

test.run()
