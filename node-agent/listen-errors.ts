/** Classifies the errors of the agent's optional listeners. */
import { errorMessage } from '../lib/util/errors.ts'

/** Another process, such as a second agent, may serve the address, and an agent that is not root cannot. */
export function isExpectedListenError(error: unknown): boolean {
  return process.getuid?.() !== 0 || errorMessage(error).includes('in use')
}
