/** The loopback console of `up`, which uses the administrator's kubeconfig. */
import { dirname } from 'node:path'
import type { ApiServer } from '../../api-server/main.ts'
import { readKubeconfigs } from '../cli/client/api.ts'
import { serveLinks } from '../console/server/link-socket.ts'
import { startConsole } from '../console/server/loopback.ts'
import { versionOfFiles } from '../console/server/upstream.ts'

interface LocalConsole {
  /** Single use. */
  readonly link: string
  close(): Promise<void>
}

export async function startLocalConsole({ kubeconfigPath }: ApiServer): Promise<LocalConsole> {
  const paths = [kubeconfigPath] as const
  const running = await startConsole({
    source: { load: () => readKubeconfigs(paths), version: () => versionOfFiles(paths) },
  })
  const link = running.createLink()
  try {
    const withdraw = await serveLinks(dirname(kubeconfigPath), running.createLink)
    return { link, close: async () => void (await Promise.all([withdraw(), running.close()])) }
  } catch (error) {
    await running.close()
    throw error
  }
}
