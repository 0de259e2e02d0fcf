/** The directories that hold a pod's ephemeral volumes. */
import { join } from 'node:path'
import { runtimeDirectory } from './runtime-directory.ts'

export const podDirectory = (dataDir: string, uid: string) => join(dataDir, 'agent', 'pods', uid)
export const volumesDirectory = (dataDir: string, uid: string) => join(podDirectory(dataDir, uid), 'volumes')
/** On a tmpfs, so that secrets never reach a disk. */
export const secretsDirectory = async (uid: string) => join(await runtimeDirectory('flotilla-pods'), uid)
