import { waitFor } from '../../../lib/async/wait-for.ts'
import type { Session } from './session.ts'

const STOP_TIMEOUT_MS = 20_000

/**
 * A removed server keeps responding for some seconds. Waits for the failover from it, which gives kubectl another
 * address. Never rejects, because the next command also updates the kubeconfig.
 */
export async function awaitFailoverFromRemovedServer({ api, signal }: Session, etcdMember: string): Promise<void> {
  const hasLeft = async (): Promise<true | undefined> => {
    const config = await api.refreshServers()
    return config?.self?.etcdMember === etcdMember ? undefined : true
  }
  await waitFor(hasLeft, { timeoutMs: STOP_TIMEOUT_MS, everyMs: 250, what: 'failover', signal }).catch(() => undefined)
}
