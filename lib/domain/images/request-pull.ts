/** The client's side of the session in lib/domain/agent-api/image-pulls.ts. */

import { captureOutput } from '../../client/exec.ts'
import type { Sockets } from '../../client/websocket.ts'
import { PULL_PARAMETER, type PullRequest, type PullResult } from '../agent-api/image-pulls.ts'
import { attachImageSession } from '../agent-api/images.ts'
import { namespaceImagesPath } from '../server-api/namespace-images.ts'

/** After this many refusals, further machines only check whether they have the image, which spares its registry. */
export const MAX_REGISTRY_REFUSALS = 3

interface Pull {
  readonly namespace: string
  readonly machine: string
  readonly request: PullRequest
  readonly isDryRun?: boolean
  readonly onProgress?: (machine: string, downloadedBytes: number) => void
}

/** Rejects if the machine is unavailable or stops responding. */
export async function requestPull(client: Sockets, pull: Pull, signal: AbortSignal): Promise<PullResult> {
  const { namespace, machine, request, isDryRun, onProgress } = pull
  const query = new URLSearchParams({ machine, [PULL_PARAMETER]: JSON.stringify(request) })
  if (isDryRun) query.set('dryRun', 'All')
  const stderr = async (line: Buffer): Promise<void> => onProgress?.(machine, Number(line.toString()))
  const socket = await client.openSocket(`${namespaceImagesPath(namespace)}?${query}`, signal)
  const { stdout } = await captureOutput((output) => attachImageSession(socket, { ...output, stderr }, signal))
  return JSON.parse(stdout) as PullResult
}
