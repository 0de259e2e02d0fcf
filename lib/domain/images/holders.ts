/** Which machines store a loaded image, and which could. Pure. */
import { isObsolete, type LoadedImage } from '../../../crds/image/loaded-image.ts'
import { hasAgentFeature, IMAGE_SHARING } from '../../../crds/machine/agent-features.ts'
import { isDraining } from '../../../crds/machine/drain.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { findCondition } from '../../controller/conditions.ts'
import { activeRequest } from '../machines/drain-request.ts'
import { isMachineReady, isMachineWritable } from '../machines/state.ts'
import { isRecovered } from './recovery.ts'

type Image = Readonly<LoadedImage>

/** The 32-bit architecture whose programs a 64-bit one also runs. */
const COMPATIBLE_ARCHITECTURES: Readonly<Record<string, string>> = { amd64: '386', arm64: 'arm' }

/** An unknown architecture matches any other. */
export function canRun(machineArchitecture: string | undefined, imageArchitecture: string | undefined): boolean {
  if (!machineArchitecture || !imageArchitecture) return true
  return [machineArchitecture, COMPATIBLE_ARCHITECTURES[machineArchitecture]].includes(imageArchitecture)
}

/** Of the images with one name, the last load that this architecture can run. */
export function selectBuild(images: readonly Image[], architecture: string | undefined): Image | undefined {
  const runnable = images.filter(({ spec }) => canRun(architecture, spec.architecture))
  return runnable.toSorted((a, b) => Date.parse(a.spec.loadedAt) - Date.parse(b.spec.loadedAt)).at(-1)
}

export function holdsImage({ status }: Readonly<Machine>, imageId: string): boolean {
  return status?.loadedImages?.includes(imageId) ?? false
}

/** Such an image is reported, and does not expire. */
export function isKeptAfterRestore(image: Image, machines: readonly Readonly<Machine>[]): boolean {
  return isRecovered(image) && machines.some((machine) => holdsImage(machine, image.spec.id))
}

export function lacksDocker({ status }: Readonly<Machine>): boolean {
  return findCondition(status?.conditions, 'DockerReady')?.status === 'False'
}

export function canSendImage(machine: Readonly<Machine>, imageId: string): boolean {
  return holdsImage(machine, imageId) && isMachineReady(machine) && !lacksDocker(machine)
}

/** Whether a copy on this machine is available, and is expected to stay so. */
export function isLastingHolder(machine: Readonly<Machine>): boolean {
  return isMachineWritable(machine) && !isDraining(machine) && !activeRequest(machine)?.remove
}

export function canReceiveCopy(machine: Readonly<Machine>, spec: Pick<Image['spec'], 'architecture'>): boolean {
  const { status } = machine
  const hasDiskPressure = findCondition(status?.conditions, 'DiskPressure')?.status === 'True'
  const isSuitable = !lacksDocker(machine) && !hasDiskPressure && canRun(status?.architecture, spec.architecture)
  return isSuitable && isLastingHolder(machine) && hasAgentFeature(machine, IMAGE_SHARING)
}

/** The images that would be unavailable without this machine. */
export function findSoleCopies(
  machine: Readonly<Machine>,
  images: readonly Image[],
  machines: readonly Readonly<Machine>[],
): Image[] {
  const others = machines.filter((other) => other.metadata.name !== machine.metadata.name && isLastingHolder(other))
  const isSoleCopy = (id: string): boolean => holdsImage(machine, id) && !others.some((other) => holdsImage(other, id))
  return images.filter((image) => !isObsolete(image) && isSoleCopy(image.spec.id))
}
