/**
 * Refuses to add a second writer to the volume of a Compose service. All its replicas mount the same directory, and two
 * database servers would corrupt it. Other workloads keep the behavior of Kubernetes.
 */

import { ALLOW_MULTIPLE_WRITERS } from '../../crds/keys/compose.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { recordAt } from '../../crds/kind/record.ts'
import { isComposeObject } from '../../crds/kubernetes/compose-labels.ts'
import { Deployment, StatefulSet } from '../../crds/kubernetes/index.ts'
import { listWritableClaims } from '../../lib/domain/workloads/writable-claims.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'

const SCALED_KINDS: ReadonlySet<string> = new Set([Deployment.key, StatefulSet.key])

export const SINGLE_WRITER_ADMISSION: AdmissionPlugin = {
  handles: (kind, { operation }) => SCALED_KINDS.has(kind.key) && (operation === 'CREATE' || operation === 'UPDATE'),
  validate: (object, { kind, previous }) => {
    const { name, namespace, annotations } = object.metadata
    if (!isComposeObject(object) || annotations?.[ALLOW_MULTIPLE_WRITERS] === 'true') return
    const replicas = replicasOf(object)
    const claim = listWritableClaims(object).find((each) => replicas > Math.max(1, countWriters(previous, each)))
    if (claim === undefined) return
    const override = `kubectl annotate ${object.kind.toLowerCase()}/${name} -n ${namespace} ${ALLOW_MULTIPLE_WRITERS}=true`
    const remedy = `run one replica, or mount it read-only. If the program supports several writers, run: ${override}`
    throw rejection(kind, object, `${replicas} replicas would write to the volume pvc/${claim}; ${remedy}`)
  },
}

function countWriters(workload: ApiObject | undefined, claim: string): number {
  return workload && listWritableClaims(workload).includes(claim) ? replicasOf(workload) : 0
}

function replicasOf(workload: ApiObject): number {
  return Number(recordAt(workload, 'spec')?.replicas ?? 1)
}
