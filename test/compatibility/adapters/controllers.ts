/** The current controllers, as the release's tests call them. */
import { type ControllersOptions, runControllers as runCurrentControllers } from '../../../controllers/main.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { withCurrentClient } from './clients.ts'

export const runControllers: typeof runCurrentControllers = (options) =>
  withCurrentClient(options.client, (client) => runCurrentControllers({ ...options, client }))

export function createControllers(options: ControllersOptions): Pick<Runnable, 'start'> {
  return { start: (signal) => runControllers({ ...options, signal }) }
}
