/** The current agent, as the release's tests call it. */
import { runAgent as runCurrentAgent } from '../../../node-agent/main.ts'
import { withCurrentClient } from './clients.ts'

export { openProcessDriver } from '../../../node-agent/units/process/driver.ts'

export const runAgent: typeof runCurrentAgent = (options) =>
  withCurrentClient(options.client, (client) => runCurrentAgent({ ...options, client }))
