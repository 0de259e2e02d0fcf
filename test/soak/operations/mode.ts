/** `npm run test:soak -- --operations`: an operator's commands in combination, judged by what clients saw. */
import { USER_DOCKER_REQUIREMENTS } from '../../support/compose/compose.ts'
import type { Mode } from '../mode.ts'
import { type Check, JUDGES } from './checks/index.ts'
import { CONTROLS } from './controls.ts'
import type { Evidence } from './evidence.ts'
import { playOperations } from './play.ts'
import { parseSteps, type Step, scheduleSteps } from './schedule.ts'

function controlSteps(without: readonly string[], seed: number): Step[] {
  return Object.entries(CONTROLS).flatMap(([check, { steps }]) =>
    without.includes(check) ? parseSteps(steps, seed) : [],
  )
}

function describe({ steps }: Evidence): string {
  const operations = steps.map(({ name }) => name).join(',')
  const highestLoad = Math.max(0, ...steps.map(({ load }) => load))
  return `${steps.length} steps at a load of up to ${highestLoad.toFixed(1)}: ${operations}`
}

/** `named` replaces the steps that the seed or the controls would choose. */
export function operationsMode(named: readonly Step[] | undefined): Mode<Check, Evidence> {
  return {
    needs: [
      'lab',
      'mmdebstrap',
      'sshd',
      'wireguard',
      ...USER_DOCKER_REQUIREMENTS,
      'kubectl',
      'knot',
      'restic',
      'rclone',
      'postgresql',
      'loop devices',
    ],
    programs: ['sqlite3', 'xfs_io'],
    judges: JUDGES,
    controls: CONTROLS,
    logs: 'the commands and the journals are in logs',
    collect: (session) => {
      const { without, seed } = session
      return playOperations(session, named ?? (without.length > 0 ? controlSteps(without, seed) : scheduleSteps(seed)))
    },
    describe,
  }
}
