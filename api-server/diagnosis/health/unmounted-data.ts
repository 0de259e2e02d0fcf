/** The workloads that have data in an image's `VOLUME` outside their volumes. */
import { Deployment, Machine, type Pod, StatefulSet } from '../../../crds/index.ts'
import { SERVICE_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import {
  findUnmountedData,
  listServicesWithData,
  parseServiceKey,
  UNMOUNTED_IMAGE_VOLUME,
} from '../../../lib/domain/workloads/container-files.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { findTopOwner } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import type { Warning } from './result.ts'

interface Finding {
  readonly subject: PartialObject
  readonly warning: Warning
}

/** One for each workload, because its replicas need the same line. */
export function findWorkloadsWithUnmountedData(pods: readonly Readonly<Pod>[], view: View): Finding[] {
  const running = pods.flatMap((pod) =>
    checkUnmountedData(pod).map((warning) => ({ subject: findTopOwner(pod, view), warning })),
  )
  const findings = [...findStoppedServices(view), ...running]
  return [...new Map(findings.map((finding) => [finding.subject.metadata.uid, finding])).values()]
}

export function checkUnmountedData(pod: Readonly<Pod>): Warning[] {
  const { message, lastTransitionTime } = (isActive(pod) && findUnmountedData(pod)) || {}
  if (message === undefined) return []
  const since = lastTransitionTime ?? undefined
  return [{ reason: UNMOUNTED_IMAGE_VOLUME, message, machine: pod.spec.nodeName, since }]
}

/** A stopped Compose service has no pod, so its machine reports the data. */
function findStoppedServices(view: View): Finding[] {
  const findings: Finding[] = []
  for (const machine of view.unrestricted().list<Machine>(Machine))
    for (const key of listServicesWithData(machine)) {
      const { namespace, service } = parseServiceKey(key) ?? {}
      const subject = [Deployment, StatefulSet]
        .flatMap((kind) => view.list<Deployment | StatefulSet>(kind, namespace))
        .find(({ metadata, spec }) => metadata.labels?.[SERVICE_LABEL] === service && spec.replicas === 0)
      if (service === undefined || subject === undefined) continue
      const message =
        `the stopped service ${service} has data in its image's VOLUME, which is not backed up, and which ` +
        '"compose down" gives up; start it, and add the volume that "flotilla status" then names'
      findings.push({ subject, warning: { reason: UNMOUNTED_IMAGE_VOLUME, message, machine: machine.metadata.name } })
    }
  return findings
}
