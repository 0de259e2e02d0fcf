import type { Logger } from 'pino'
import { type TransferProgress, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { createBackoff } from '../../lib/async/backoff.ts'
import type { Limiter } from '../../lib/async/limiter.ts'
import { retry } from '../../lib/async/retry.ts'
import { ignoreApiError, isApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { TerminalError } from '../../lib/controller/controller.ts'
import type { LoadedImages } from '../images/index.ts'
import type { StateCopies } from '../state-copies/index.ts'
import type { UnitDriver } from '../units/driver.ts'
import type { Uploads } from './import/uploads.ts'

export interface ReceiverOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly dataDir: string
  readonly driver: Pick<UnitDriver, 'start' | 'stop' | 'restart' | 'observe'>
  readonly stateCopies: Pick<StateCopies, 'find' | 'rename' | 'subscribe'>
  readonly loadedImages: Pick<LoadedImages, 'pull'>
  readonly uploads: Uploads
  readonly log: Logger
}

export interface Work extends ReceiverOptions {
  readonly transfer: Readonly<VolumeTransfer>
  /** Shared by the machine's restores of backups. */
  readonly limitRestores: Limiter
  readonly onProgress: (bytes: number) => void
  readonly signal: AbortSignal
}

/** The attempts span about 30 s, enough for the source's agent or the API server to restart. */
const RETRY = { attempts: 12, firstMs: 100, maxMs: 5_000 }

/** Retries a call until the server refuses it or the attempts are used up. */
export async function retryStep<T>({ log, signal }: Work, call: () => Promise<T>): Promise<T> {
  return await retry(call, {
    attempts: RETRY.attempts,
    isRetryable: (error) => !(error instanceof TerminalError || isApiError(error, 400, 404)),
    onRetry: (error, attempt) => log.warn({ err: error, attempt }, 'retrying a volume transfer'),
    delayMs: createBackoff(RETRY).nextMs,
    signal,
  })
}

/** Fields that `progress` omits keep their values. */
export async function reportProgress(
  { client, transfer, signal }: Pick<Work, 'client' | 'transfer' | 'signal'>,
  progress: TransferProgress,
): Promise<void> {
  const { name, namespace = '', uid } = transfer.metadata
  const body = { metadata: { uid }, status: { progress } }
  await client.patch(VolumeTransfer, name, { namespace, subresource: 'status', type: 'merge', body, signal })
}

/** The transfer's Units that still exist. */
export async function readUnits({
  client,
  transfer,
  signal,
}: Pick<Work, 'client' | 'transfer' | 'signal'>): Promise<Unit[]> {
  const names = transfer.status?.units ?? [transfer.spec.unitName ?? '']
  const units = await Promise.all(names.map((name) => client.get(Unit, name, { signal }).catch(ignoreApiError(404))))
  return units.filter((unit) => unit !== undefined)
}
