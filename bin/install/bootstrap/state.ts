/** A host's files in `<data-dir>/bootstrap/<token ID>`: its key, its durable state, and its progress for the user. */
import { existsSync } from 'node:fs'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import * as z from 'zod'
import type { BootstrapUrl } from '../../../lib/domain/join/bootstrap-url.ts'
import { syncDirectory, writeDurable } from '../../../lib/os/durable-file.ts'
import { generatePrivateKey } from '../../../lib/pki/certificates.ts'
import { Ballot } from './election.ts'

/** Retrying with the same URL cannot succeed. */
export class BootstrapFailedError extends Error {}

const State = z.object({
  /** The TLS key is stored with the ballot, so that a host never keeps its identity and forgets its promise. */
  key: z.string(),
  ballot: Ballot,
  /** The machine name, if the host's own was taken. */
  name: z.string().optional(),
  /** On a server: the IP address of its API and etcd. */
  address: z.string().optional(),
  completed: z.array(z.enum(['server', 'token', 'machine', 'agent'])),
  /** On the founder: the IDs of the servers that have joined, and are never admitted again. */
  admitted: z.array(z.string()),
})
export type State = Readonly<z.output<typeof State>>
export type StepName = State['completed'][number]

const Progress = z.object({ phase: z.enum(['working', 'ready', 'failed']), message: z.string() })
export type Progress = z.output<typeof Progress>

export interface Directories {
  readonly dataDir: string
  readonly configDir: string
}

export interface StateFile {
  /** Always what is on disk. */
  readonly current: State
  update(change: Partial<State>): Promise<void>
}

const PRIVATE = 0o600

export const stateDirectory = (dataDir: string, { token }: BootstrapUrl): string => join(dataDir, 'bootstrap', token.id)

/** Creates the state on the first start. The caller must be its only writer. */
export async function openState(directory: string): Promise<StateFile> {
  const write = (state: State) => writeDurable(join(directory, 'state.json'), `${JSON.stringify(state)}\n`, PRIVATE)
  const stored = await readState(directory)
  let current = stored ?? { key: await generatePrivateKey(), ballot: { round: 0 }, completed: [], admitted: [] }
  if (stored === undefined) {
    await mkdir(directory, { recursive: true, mode: 0o700 })
    for (const parent of ['..', '../..', '../../..']) await syncDirectory(join(directory, parent))
    await write(current)
  }
  return {
    get current() {
      return current
    },
    async update(change) {
      const next = { ...current, ...change }
      // After a failed write, the file may have either version, and only a restart can tell which.
      await write(next).catch((cause: Error) => {
        throw new StateWriteError(`${cause.message} failed: ${(cause.cause as Error | undefined)?.message}`, { cause })
      })
      current = next
    },
  }
}

/** The process must restart before it acts on its state again. */
export class StateWriteError extends Error {}

export const readState = (directory: string): Promise<State | undefined> => read(join(directory, 'state.json'), State)

export const readProgress = (directory: string): Promise<Progress | undefined> =>
  read(progressFile(directory), Progress).catch(() => undefined) // it is only informational

export async function writeProgress(directory: string, progress: Progress): Promise<void> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await writeDurable(progressFile(directory), `${JSON.stringify(progress)}\n`, PRIVATE)
}

export const clearProgress = (directory: string): Promise<void> => rm(progressFile(directory), { force: true })

const progressFile = (directory: string) => join(directory, 'progress.json')

async function read<T>(file: string, schema: z.ZodType<T>): Promise<T | undefined> {
  const text = await readFile(file, 'utf8').catch((cause: NodeJS.ErrnoException) => {
    if (cause.code !== 'ENOENT') throw new Error(`cannot read ${file}: ${cause.message}`, { cause })
    return undefined
  })
  try {
    return text === undefined ? undefined : schema.parse(JSON.parse(text))
  } catch (cause) {
    throw new BootstrapFailedError(`${file} is damaged: remove it, and this host starts over as a new one`, { cause })
  }
}

/** Whether the host has credentials or a CA that did not come from this bootstrap. */
export function belongsToAnotherFleet(state: State | undefined, { dataDir, configDir }: Directories): boolean {
  if (state?.ballot.servers !== undefined) return false
  return [join(configDir, 'kubeconfig'), join(dataDir, 'pki/ca.key')].some((file) => existsSync(file))
}
