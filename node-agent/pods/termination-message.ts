/** Termination messages: the contents of a container's termination log, or the tail of its output. */
import { chmod, constants, mkdir, open, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { MountSettings } from 'dockerode'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { uidOf } from '../bound-objects.ts'
import type { Engine, EngineContainer } from './engine.ts'
import { faultDelay } from './fault-delay.ts'
import { attemptOf, hasExited, type ObservedPod } from './observed-pod.ts'
import { containersOf, type PodContainer } from './plan.ts'

type MessagesById = ReadonlyMap<string, string>

export interface TerminationMessages {
  /** Creates the termination log for this attempt and returns its mount. */
  mounts(pod: Readonly<Pod>, container: PodContainer, attempt: number): Promise<MountSettings[]>
  /** The messages of exited containers, by ID. Reads only those missing from `before`. */
  read(pod: Readonly<Pod>, observed: ObservedPod, before: MessagesById): Promise<MessagesById>
}

/** The other pods wait meanwhile. */
const OUTPUT_MS = 10_000
const MAX_BYTES = 4_096
const MAX_OUTPUT_CHARACTERS = 2_048
const MAX_OUTPUT_LINES = 80
/** Files are reused in rotation, so only each container's latest attempts are kept. */
const FILES = 4

export function createTerminationMessages(engine: Pick<Engine, 'output'>, dataDir: string): TerminationMessages {
  const fileOf = (uid: string, name: string, attempt: number) =>
    join(dataDir, 'agent', 'pods', uid, 'last-words', `${name}-${attempt % FILES}`)
  const read = async (uid: string, container: PodContainer, ended: EngineContainer): Promise<string> => {
    const written = await readFileStart(fileOf(uid, container.name, attemptOf(ended))).catch(() => '') // missing or damaged
    const isEnough = written !== '' || container.terminationMessagePolicy !== 'FallbackToLogsOnError'
    if (isEnough || ended.exitCode === 0 || ended.error || ended.isRemoved || ended.fault) return written
    const readOutput = () => engine.output(ended.id, MAX_OUTPUT_LINES)
    const output = await withDeadline(undefined, faultDelay(OUTPUT_MS), readOutput).catch(() => '') // removed, or hung
    return output.slice(-MAX_OUTPUT_CHARACTERS)
  }
  return {
    mounts: async (pod, container, attempt) => {
      const { terminationMessagePath: path } = container
      if (!path || container.volumeMounts?.some(({ mountPath }) => mountPath === path)) return []
      const file = fileOf(uidOf(pod), container.name, attempt)
      await mkdir(dirname(file), { recursive: true })
      await writeFile(file, '')
      // The container may run as any user.
      await chmod(file, 0o666)
      return [{ Type: 'bind', Source: file, Target: path }]
    },
    read: async (pod, { containers }, before) => {
      const now = new Map<string, string>()
      for (const container of containersOf(pod.spec))
        for (const one of (containers.get(container.name) ?? []).slice(0, 2))
          if (hasExited(one)) now.set(one.id, before.get(one.id) ?? (await read(uidOf(pod), container, one)))
      return now
    },
  }
}

async function readFileStart(file: string): Promise<string> {
  const handle = await open(file, constants.O_RDONLY | constants.O_NONBLOCK)
  try {
    const { buffer, bytesRead } = await handle.read(Buffer.alloc(MAX_BYTES), 0, MAX_BYTES, 0)
    return buffer.subarray(0, bytesRead).toString()
  } finally {
    await handle.close()
  }
}
