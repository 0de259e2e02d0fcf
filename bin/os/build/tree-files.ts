/** Writes files into a root file system without following its symbolic links out to the host. */
import { chmod, mkdir, readlink, rm, writeFile } from 'node:fs/promises'
import { join, posix } from 'node:path'

const MAX_LINKS = 40

/** Resolves a directory as a process whose root is `tree` would, and creates what is missing. Returns the host's path. */
async function directoryIn(tree: string, directory: string): Promise<string> {
  const remaining = directory.split('/')
  let current = '/'
  let links = 0
  for (let name = remaining.shift(); name !== undefined; name = remaining.shift()) {
    const next = posix.join(current, name)
    const target = await readlink(join(tree, next)).catch(() => undefined)
    if (target === undefined) {
      await mkdir(join(tree, next), { recursive: true })
      current = next
      continue
    }
    if (++links > MAX_LINKS) throw new Error(`${directory} in the image has too many levels of symbolic links`)
    if (target.startsWith('/')) current = '/'
    remaining.unshift(...target.split('/'))
  }
  return join(tree, current)
}

/** Replaces the file or link at `path`. */
export async function putFile(tree: string, path: string, content: string | Buffer, mode = 0o644): Promise<void> {
  const file = join(await directoryIn(tree, posix.dirname(path)), posix.basename(path))
  await rm(file, { force: true })
  await writeFile(file, content, { flag: 'wx' })
  await chmod(file, mode)
}
