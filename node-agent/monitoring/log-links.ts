/**
 * Links the containers' log files where log collectors look for them: `pods/NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log`
 * and `containers/POD_NAMESPACE_CONTAINER-ID.log`. Only links whose log is gone are ever removed, so those of another
 * agent or kubelet on the host are safe, and so are all links while Docker is unreachable.
 */
import { mkdir, readdir, readlink, rm, rmdir, stat, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Logger } from 'pino'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { attemptOf, type ObservedPod } from '../pods/observed-pod.ts'

const LOG_DIRECTORY = '/var/log'
const MAX_NAME_LENGTH = 255
const SUFFIX = '.log'

/** Returns the function to call with every listing of the pods. It does nothing unless their containers changed. */
export function createLogLinks(log: Logger, root = LOG_DIRECTORY): (pods: readonly ObservedPod[]) => Promise<void> {
  /** The target of each link that has been made. Undefined until dangling links have been removed. */
  let applied: ReadonlyMap<string, string> | undefined
  let lastFailure: string | undefined
  let running = Promise.resolve()
  let latest: readonly ObservedPod[] | undefined
  const apply = async (): Promise<void> => {
    const links = new Map(planLinks(root, latest ?? []))
    latest = undefined
    const obsolete = [...(applied?.keys() ?? [])].filter((path) => !links.has(path))
    const changed = [...links].filter(([path, target]) => applied?.get(path) !== target)
    const steps = [
      ...(applied === undefined ? [() => removeDanglingLogLinks(root)] : []),
      ...obsolete.map((path) => () => removeIfDangling(path, root)),
      ...changed.map(
        ([path, target]) =>
          () =>
            link(path, target),
      ),
    ]
    try {
      await forEachConcurrently(steps, 1, (step) => step())
      applied = links
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      if (code !== lastFailure) log.warn({ err: error }, `failed to link container logs in ${root}, will retry`)
      lastFailure = code
      applied = undefined
    }
  }
  return (pods) => {
    if (latest === undefined) running = running.then(apply)
    latest = pods
    return running
  }
}

function planLinks(root: string, pods: readonly ObservedPod[]): (readonly [path: string, target: string])[] {
  return pods.flatMap(({ namespace, name, uid, containers }) =>
    [...containers].flatMap(([container, starts]) =>
      starts.flatMap((start) => {
        if (!start.logPath || start.isRemoved) return []
        const directory = shorten(`${namespace}_${name}`, `_${uid}`)
        const inPods = join(root, 'pods', directory, container, `${attemptOf(start)}${SUFFIX}`)
        const inContainers = join(
          root,
          'containers',
          shorten(`${name}_${namespace}_${container}`, `-${start.id}${SUFFIX}`),
        )
        return [[inPods, start.logPath] as const, [inContainers, inPods] as const]
      }),
    ),
  )
}

/** Shortens `start`, because `end` makes the name unique. */
function shorten(start: string, end: string): string {
  return start.slice(0, MAX_NAME_LENGTH - end.length) + end
}

async function link(path: string, target: string): Promise<void> {
  if ((await readlink(path).catch(() => undefined)) === target) return
  await mkdir(dirname(path), { recursive: true })
  await rm(path, { force: true })
  await symlink(target, path)
}

export async function removeDanglingLogLinks(root: string = LOG_DIRECTORY): Promise<void> {
  await prune(join(root, 'pods'), 2)
  await prune(join(root, 'containers'), 0)
}

/** Also removes the directories of a container and its pod, if that leaves them empty. */
async function removeIfDangling(path: string, root: string): Promise<void> {
  if (!(await isMissing(path))) return
  await rm(path, { force: true })
  if (dirname(path) === join(root, 'containers')) return
  for (const directory of [dirname(path), dirname(dirname(path))]) await rmdir(directory).catch(() => undefined)
}

/** Removes the dangling links `depth` levels below `directory`, and the directories that this leaves empty. */
async function prune(directory: string, depth: number): Promise<boolean> {
  let hasRemoved = false
  for (const entry of await readdir(directory, { withFileTypes: true }).catch(() => [])) {
    const path = join(directory, entry.name)
    if (depth > 0 && entry.isDirectory() && (await prune(path, depth - 1))) await rmdir(path).catch(() => undefined)
    else if (depth === 0 && entry.isSymbolicLink() && (await isMissing(path))) await rm(path, { force: true })
    else continue
    hasRemoved = true
  }
  return hasRemoved
}

function isMissing(path: string): Promise<boolean> {
  return stat(path).then(
    () => false,
    ({ code }: NodeJS.ErrnoException) => code === 'ENOENT',
  )
}
