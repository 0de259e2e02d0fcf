/** The commands that follow and cancel a drain or a removal. */
import type { DrainRequest } from '../../../crds/machine/drain-fields.ts'
import type { Operation } from './report.ts'

export function drainOperation(machine: string, request: Omit<DrainRequest, 'id'> = {}): Operation {
  const command = request.remove ? `flotilla machine remove ${machine}` : `flotilla drain ${machine}`
  return {
    type: request.remove ? 'Removal' : 'Drain',
    follow: request.moveVolumes ? `${command} --move-volumes` : command,
    cancel: request.remove ? `${command} --cancel` : `flotilla uncordon ${machine}`,
  }
}
