/** Streams one archive to several machines. A machine that fails does not stop the others. */

import { PassThrough } from 'node:stream'
import type WebSocket from 'ws'
import { DEFAULT_COPIES } from '../../crds/image/loaded-image.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { drained } from '../../lib/async/drained.ts'
import { captureOutput } from '../../lib/client/exec.ts'
import {
  attachImageSession,
  COPY_IMAGE,
  IMAGE_LOAD_PATH,
  LOAD_NAMESPACE,
  PARTIAL_LOAD,
  RECORDED_LOAD,
} from '../../lib/domain/agent-api/images.ts'
import { canReceiveCopy, canRun, isLastingHolder, lacksDocker } from '../../lib/domain/images/holders.ts'
import { MISSING_LAYERS } from '../../lib/domain/images/layer-offer.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import type { MachineProblem } from '../../lib/domain/server-api/namespace-images.ts'
import { errorMessage } from '../../lib/util/errors.ts'

export type OpenAgentSocket = (machine: string, path: string, signal: AbortSignal) => Promise<WebSocket>

/** `write` and `finish` reject once all machines have failed. */
export interface Receivers {
  readonly unreachable: readonly MachineProblem[]
  readonly failed: readonly MachineProblem[]
  write(chunk: Buffer): Promise<void>
  /** Ends the archive, and resolves with the machines that have loaded it. */
  finish(trailer: Buffer): Promise<string[]>
}

/** The machines that can load the image now, best first. Throws if there is none. */
export function rankMachines(machines: readonly Machine[], architecture: string): string[] {
  const available = machines.filter((machine) => isMachineReady(machine) && !lacksDocker(machine))
  if (available.length === 0) throw new Error('no machine that can run pods is ready; try again later')
  const suitable = available.filter(({ status }) => canRun(status?.architecture, architecture))
  if (suitable.length === 0) throw new Error(`no machine for the architecture ${architecture} is ready`)
  const ranked = suitable.map((machine) => ({
    name: machine.metadata.name,
    // The random part spreads the images over a large fleet.
    score: Number(canReceiveCopy(machine, { architecture })) + Number(isLastingHolder(machine)) + Math.random(),
  }))
  return ranked.toSorted((a, b) => b.score - a.score).map(({ name }) => name)
}

/** Connects to the first machines that respond. Aborting `signal` closes the sessions. */
export async function openReceivers(
  openSocket: OpenAgentSocket,
  candidates: readonly string[],
  { namespace, isPartial }: { readonly namespace: string; readonly isPartial: boolean },
  signal: AbortSignal,
): Promise<Receivers> {
  const query = new URLSearchParams({ [RECORDED_LOAD]: 'true', [LOAD_NAMESPACE]: namespace })
  if (isPartial) query.set(PARTIAL_LOAD, 'true')
  const path = `${IMAGE_LOAD_PATH}?${query}`
  const inputs = new Map<string, PassThrough>()
  const sessions: Promise<void>[] = []
  const unreachable: MachineProblem[] = []
  const failed: MachineProblem[] = []
  const runSession = async (machine: string, socket: WebSocket): Promise<void> => {
    const stdin = new PassThrough()
    inputs.set(machine, stdin)
    try {
      await captureOutput((output) => attachImageSession(socket, { ...output, stdin }, signal))
    } catch (error) {
      inputs.delete(machine)
      failed.push({ machine, reason: errorMessage(error) })
    }
    stdin.destroy()
  }
  const requireReceiver = (): void => {
    if (inputs.size > 0) return
    const reasons = [...failed, ...unreachable].map(({ machine, reason }) => `${machine}: ${reason}`)
    // Machines without the omitted layers may still be able to load the whole image.
    if (isPartial) reasons.push(MISSING_LAYERS)
    throw new Error(['no machine received the image:', ...reasons].join('\n  '))
  }
  for (const machine of candidates) {
    if (inputs.size === DEFAULT_COPIES) break
    try {
      sessions.push(runSession(machine, await openSocket(machine, path, signal)))
    } catch (error) {
      unreachable.push({ machine, reason: `its agent cannot be reached: ${errorMessage(error)}` })
    }
  }
  return {
    unreachable,
    failed,
    write: async (chunk) => {
      requireReceiver()
      for (const input of inputs.values()) if (!input.destroyed && !input.write(chunk)) await drained(input)
    },
    finish: async (trailer) => {
      for (const input of inputs.values()) input.end(trailer)
      await Promise.all(sessions)
      requireReceiver()
      return [...inputs.keys()].toSorted()
    },
  }
}

/** Has each machine copy the LoadedImages with these names. Resolves with the failures. */
export async function requestCopies(
  openSocket: OpenAgentSocket,
  machines: readonly string[],
  recordNames: readonly string[],
  signal: AbortSignal,
): Promise<MachineProblem[]> {
  const failed: MachineProblem[] = []
  const copy = async (machine: string): Promise<void> => {
    try {
      // One at a time, so that a layer that the images share is copied once.
      for (const name of recordNames) {
        const socket = await openSocket(machine, `${IMAGE_LOAD_PATH}?${COPY_IMAGE}=${name}`, signal)
        await captureOutput((output) => attachImageSession(socket, output, signal))
      }
    } catch (error) {
      failed.push({ machine, reason: errorMessage(error) })
    }
  }
  await Promise.all(machines.map(copy))
  return failed
}
