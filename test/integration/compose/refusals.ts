/** Helpers for the tests of the checks before a Compose service stops. */

import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/machine/machine.ts'
import type { ControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { until } from '../../support/until.ts'
import { type DeployedProject, READY_STATUS } from './deployed-project.ts'

export const START_FIRST = { deploy: { update_config: { order: 'start-first' } } }

export async function refusalOf(project: DeployedProject, flags = ''): Promise<string> {
  return (await project.apply(1, flags)).stderr
}

export async function refusalOfCommand(
  fleet: ControlPlane,
  { directory }: DeployedProject,
  ...words: string[]
): Promise<string> {
  const { code, stderr } = await runCommand(['compose', '-f', join(directory, 'compose.yaml'), ...words], fleet)
  assert.is(code, 1, stderr)
  return stderr
}

export async function waitUntilBound(project: DeployedProject): Promise<void> {
  await until(async () => (await project.list('pvc')).every(({ spec }) => spec.volumeName), { what: 'the volumes' })
}

export async function addTwoMachines(fleet: ControlPlane): Promise<void> {
  for (const name of ['m1', 'm2']) {
    await registerSimulatedMachine(fleet.admin, name, {}, 600_000)
    await fleet.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status: READY_STATUS } })
  }
}
