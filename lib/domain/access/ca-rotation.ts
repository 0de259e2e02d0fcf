/**
 * State of a CA rotation. The Secret `kube-system/flotilla-authority` records the overall stage and each server's
 * progress, from `flotilla ca rotate` until the old CA is no longer trusted.
 */

import * as z from 'zod'
import { CA_ROTATION_TYPE } from '../../../crds/keys/access.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { Secret } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'

export const CA_ROTATION_NAMESPACE = 'kube-system'
export const CA_ROTATION_SECRET = 'flotilla-authority'

/**
 * In order: rotation requested; all servers trust the new CA; it signs client certificates; servers present
 * certificates that it signed; the old CA is no longer trusted.
 */
export const STAGES = ['wanted', 'trusted', 'signing', 'serving', 'alone'] as const
export type Stage = (typeof STAGES)[number]

const CaRotation = z.object({
  stage: z.enum(STAGES),
  /** The new CA's certificate as PEM. Absent in the stage `wanted`. */
  certificate: z.string().optional(),
  /** The new CA's key, encrypted so that only servers can read it. */
  sealedKey: z.string().optional(),
  /** Key hashes of the new and the old CA. */
  authorities: z.array(z.string()).default([]),
  /** The stage that each server has reached, by server name. */
  servers: z.record(z.string(), z.enum(STAGES)).default({}),
  /** When each user last authenticated with a certificate from the old CA. */
  clients: z.record(z.string(), z.string()).default({}),
})
export type CaRotation = Readonly<z.output<typeof CaRotation>>
export const NEW_CA_ROTATION: CaRotation = CaRotation.parse({ stage: 'wanted' })

export const hasReachedStage = (stage: Stage | undefined, wanted: Stage): boolean =>
  stage !== undefined && STAGES.indexOf(stage) >= STAGES.indexOf(wanted)

/** Throws if the Secret does not hold a valid rotation state. */
export function readCaRotation({ data }: ApiObject): CaRotation {
  const { replacement = '' } = (data ?? {}) as Record<string, string>
  try {
    return CaRotation.parse(JSON.parse(Buffer.from(replacement, 'base64').toString()))
  } catch (cause) {
    const secret = `secret/${CA_ROTATION_SECRET}`
    throw new Error(
      `${secret} cannot be read; run "kubectl delete -n ${CA_ROTATION_NAMESPACE} ${secret}" and start again`,
      {
        cause,
      },
    )
  }
}

export const encodeCaRotation = (replacement: CaRotation) => ({
  replacement: Buffer.from(JSON.stringify(replacement)).toString('base64'),
})

export function buildCaRotationSecret(replacement: CaRotation): Secret {
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: CA_ROTATION_SECRET, namespace: CA_ROTATION_NAMESPACE },
    type: CA_ROTATION_TYPE,
    data: encodeCaRotation(replacement),
  }
}

export function usesNewCa({ status }: Machine, { authorities }: CaRotation): boolean {
  return status?.authorities?.[0] === authorities[0]
}

/** Names the machines that finishing the rotation would lock out. Undefined if there are none. */
export function describeLockout(machines: readonly Machine[], rotation: CaRotation): string | undefined {
  const names = machines.filter((machine) => !usesNewCa(machine, rotation)).map(({ metadata }) => metadata.name)
  if (names.length === 0) return undefined
  const use = names.length === 1 ? 'uses a certificate' : 'use certificates'
  return `${names.join(', ')} still ${use} from the old CA: start the agent there and retry, or pass --force and join the machine again`
}
