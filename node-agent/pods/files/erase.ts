/** The only removal of the files that are kept for containers. */
import { rm } from 'node:fs/promises'

export async function eraseContainerFiles(directory: string): Promise<void> {
  await rm(directory, { recursive: true, force: true })
}
