/**
 * Connects a waiting client to a container before it starts, as `docker run` does. A later attach would miss the first
 * output, and the log cannot replace it, because it is rotated and holds only text.
 */
import { waitFor } from '../../lib/async/wait-for.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { ContainerError } from './start-failure.ts'

/** Resolves when the client's streams are connected to the container. */
type Connect = (containerId: string) => Promise<void>

/** The wait also delays the pod's deletion, so a later client is served by the next attempt. */
const CLIENT_TIMEOUT_MS = 5_000

/** By pod UID. The agent's server adds the clients, and the pod runtime takes them. */
const waitingClients = new Map<string, Connect>()

/** Resolves with the result of `connect`, which runs just before the pod's container starts. Rejects on abort. */
export function connectBeforeStart<T>(
  podUid: string,
  connect: (containerId: string) => Promise<T>,
  signal: AbortSignal,
): Promise<T> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted()
    if (waitingClients.has(podUid)) throw new Error('another client is already waiting for this container')
    const withdraw = (): void => {
      waitingClients.delete(podUid)
      reject(signal.reason)
    }
    signal.addEventListener('abort', withdraw, { once: true })
    waitingClients.set(podUid, async (containerId) => {
      signal.removeEventListener('abort', withdraw)
      waitingClients.delete(podUid)
      const connection = connect(containerId)
      resolve(connection)
      await connection
    })
  })
}

/** Throws a ContainerError if no client is waiting for the pod. */
export async function connectWaitingClient(podUid: string, containerId: string, signal: AbortSignal): Promise<void> {
  const options = { timeoutMs: scaledTimeout(CLIENT_TIMEOUT_MS), what: 'attach', signal }
  const connect = await waitFor(() => waitingClients.get(podUid), options).catch(() => {
    const hasClient = (): boolean => waitingClients.has(podUid)
    throw new ContainerError('WaitingForAttach', 'the container starts when a client attaches to it', hasClient)
  })
  await connect(containerId)
}
