/** Lists the images of the Compose containers that a move will stop. Its receiver cannot read their pull secrets yet. */
import type { Duplex } from 'node:stream'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { TRANSFER_STREAM } from '../../../crds/machine/volume-transfer.ts'
import type { AuthorizedPull } from '../../../lib/domain/agent-api/image-pulls.ts'
import { findRegistryLogins } from '../../../lib/domain/images/registry-logins.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import type { ResourceRequest } from '../request.ts'
import { listPullSecrets } from './image-pull.ts'
import { requireCopying } from './move-source.ts'

export function sendMoveImages(registry: Registry, target: ResourceRequest, socket: Duplex): void {
  const { claimName = '' } = requireCopying(registry, target).spec
  const pods = createRelatedLookup(registry, target.namespace).list(Pod) as Pod[]
  const stopped = pods.filter((pod) => isComposeObject(pod) && runsOnClaim(pod, claimName))
  const pulls = stopped.flatMap((pod) => listPulls(registry, pod))
  socket.write(
    `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${TRANSFER_STREAM.protocol}\r\n\r\n`,
  )
  socket.resume().end(JSON.stringify(pulls))
}

function runsOnClaim({ spec: { volumes = [] }, status }: Readonly<Pod>, claimName: string): boolean {
  return status?.phase === 'Running' && volumes.some((each) => each.persistentVolumeClaim?.claimName === claimName)
}

function listPulls(registry: Registry, pod: Readonly<Pod>): AuthorizedPull[] {
  const { namespace = '' } = pod.metadata
  const secrets = listPullSecrets(registry, namespace, pod)
  return pod.spec.containers.map(({ image = '', imagePullPolicy = 'IfNotPresent' }) => ({
    image,
    policy: imagePullPolicy as AuthorizedPull['policy'],
    namespace,
    logins: findRegistryLogins(image, secrets),
  }))
}
