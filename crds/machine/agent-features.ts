/** Features that an older agent would ignore without an error, so that clients must check for them first. */
import * as z from 'zod'

/** The annotations of crds/kubernetes/docker-annotations.ts, and `hostnameOverride`. */
const DOCKER_ANNOTATIONS = 'DockerAnnotations'

/** The annotations for Docker's init, tmpfs mounts and file owners, and the TUN device of a Compose service. */
export const DOCKER_CONTAINERS = 'DockerContainers'

/** The annotation `flotilla.dev/start-on-attach`, and the parameters of lib/domain/agent-api/exec-settings.ts. */
export const DOCKER_SESSIONS = 'DockerSessions'

/** Follows LoadedImages, and copies them from other machines. */
export const IMAGE_SHARING = 'ImageSharing'

/** Reports its layers, loads and exports archives that omit some, and copies an image on request. */
export const IMAGE_LAYERS = 'ImageLayers'

/** Resolves and pulls an image on request, before a pod needs it. */
export const IMAGE_PULLS = 'ImagePulls'

/** Sends a pulled image for a drain, and runs such a copy. */
export const PULLED_IMAGE_COPIES = 'PulledImageCopies'

/** Runs pods as the kubelet of Kubernetes 1.34 does. It decides the version that the Node reports. */
export const KUBELET_1_34 = 'Kubelet1.34'

/** Resolves the names of crds/kubernetes/shared-networks.ts. */
export const SHARED_NETWORK_NAMES = 'SharedNetworkNames'

/** Controllers of the same release read TXT records that list several addresses. The agent is upgraded after them. */
export const DNS_ADDRESS_LISTS = 'DNSAddressLists'

/** Reports the copies of data that it stores, and starts a Unit only on its current copy. */
export const DATA_COPY_REPORTS = 'DataCopyReports'

/** Expands the variables of lib/domain/workloads/secret-arguments.ts in probes and hooks. */
export const SECRET_ARGUMENTS = 'SecretArguments'

/** Runs the image of a namespace only in the pods of that namespace. */
export const NAMESPACE_IMAGES = 'NamespaceImages'

/** Honors the annotation `RESTART_POLICY`, and tells a container's own exit from an interruption. */
export const RESTART_POLICIES = 'RestartPolicies'

/** Keeps deleted directories for an undo period, and reports them also without their PersistentVolume. */
export const UNDO_PERIODS = 'UndoPeriods'

/** Reports `status.failedBackends`, and checks the endpoints of an Ingress on request. */
export const BACKEND_CHECKS = 'BackendChecks'

/** The features of this release's agent. */
export const AGENT_FEATURES: readonly string[] = [
  DOCKER_ANNOTATIONS,
  DOCKER_CONTAINERS,
  DOCKER_SESSIONS,
  IMAGE_SHARING,
  IMAGE_LAYERS,
  IMAGE_PULLS,
  PULLED_IMAGE_COPIES,
  KUBELET_1_34,
  SHARED_NETWORK_NAMES,
  DNS_ADDRESS_LISTS,
  RESTART_POLICIES,
  SECRET_ARGUMENTS,
  NAMESPACE_IMAGES,
  DATA_COPY_REPORTS,
  UNDO_PERIODS,
  BACKEND_CHECKS,
]

export const AgentFeatures = z.strictObject({
  version: z.string().describe('Version of the agent that reported them. They are outdated unless it is agentVersion.'),
  names: z.array(z.string()).describe('Names of the features.'),
})

interface Reporter {
  readonly status?:
    | {
        readonly agentVersion?: string | undefined
        readonly agentFeatures?: z.output<typeof AgentFeatures> | undefined
      }
    | undefined
}

/** After a rollback, the older agent leaves the list in the Machine's status, but reports another version. */
export function hasAgentFeature({ status }: Reporter, name: string): boolean {
  const features = status?.agentFeatures
  return features !== undefined && features.version === status?.agentVersion && features.names.includes(name)
}
