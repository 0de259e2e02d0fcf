/** Reads the outcome of a step from Docker, so that neither system's own status is trusted. */
import type { Engine } from '../../../../node-agent/pods/engine.ts'
import { type RunningContainer, runInContainer } from '../../../support/compose/compose-fleet.ts'
import { DATABASE, LEDGER } from './steps.ts'

export interface Instance extends RunningContainer {
  readonly service: string
  /** Differs after each restart. */
  readonly run: string
  readonly variables: string
  readonly isRestarting: boolean
}

export interface Outcome {
  /** The service, image version and edit count of each running container. */
  readonly running: readonly string[]
  /** One line for each run of a task. */
  readonly ledger: readonly string[]
}

export async function listInstances(engines: readonly Engine[], project: string): Promise<Instance[]> {
  const instances: Instance[] = []
  for (const engine of engines) {
    for (const { Id: id } of await engine.docker.listContainers()) {
      const { Config, State } = await engine.docker.getContainer(id).inspect()
      const env = Object.fromEntries((Config.Env ?? []).map((entry) => entry.split('=')))
      if (env.PROJECT !== project) continue
      const variables = `version ${env.VERSION}, ${env.EDITS} edits`
      const run = `${id} ${State.StartedAt}`
      instances.push({ id, engine, address: '', service: env.SERVICE, run, variables, isRestarting: State.Restarting })
    }
  }
  return instances
}

export async function readOutcome(instances: readonly Instance[]): Promise<Outcome> {
  const database = instances.find(({ service }) => service === DATABASE)
  const ledger = database === undefined ? '' : await runInContainer(database, `sort ${LEDGER}`)
  const running = instances.map(({ service, variables }) => `${service}: ${variables}`)
  return { running: running.sort(), ledger: ledger.split('\n') }
}

/** The services of the containers that ran without interruption. */
export function listUndisturbed(before: readonly Instance[], after: readonly Instance[]): string[] {
  const undisturbed = after.filter(({ run }) => before.some((earlier) => earlier.run === run))
  return undisturbed.map(({ service }) => service).sort()
}
