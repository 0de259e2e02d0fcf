/**
 * The configuration of a namespace's image. The containerd store keeps one that Docker cannot decode, so every type is
 * checked. Unknown keys are dropped, because Docker ignores their case, and would take the layers from `RootFS`.
 */
import * as z from 'zod'
import { IMAGE_OWNER_LABEL } from '../../crds/image/loaded-image.ts'

const MAX_LAYERS = 256

const Digest = z.string().regex(/^sha256:[0-9a-f]{64}$/)
const Text = z.string().nullish()
const Words = z.array(z.string()).nullish()
const Integer = z.int().nullish()
const KeySet = z.record(z.string(), z.object({}).nullable()).nullish()
/** Unlike ISO 8601, Docker requires the seconds. */
const Time = z.iso
  .datetime({ offset: true })
  .regex(/T\d\d:\d\d:\d\d/)
  .nullish()

const Healthcheck = z.object({
  Test: Words,
  Interval: Integer,
  Timeout: Integer,
  StartPeriod: Integer,
  StartInterval: Integer,
  Retries: Integer,
})

const RunSettings = z.object({
  Cmd: Words,
  Entrypoint: Words,
  Env: Words,
  ExposedPorts: KeySet,
  Healthcheck: Healthcheck.nullish(),
  Labels: z.record(z.string(), z.string()).nullish(),
  Shell: Words,
  StopSignal: Text,
  User: Text,
  Volumes: KeySet,
  WorkingDir: Text,
})

const BuildStep = z.object({ created: Time, created_by: Text, comment: Text, empty_layer: z.boolean().nullish() })

export const ImageConfig = z.object({
  architecture: z.string(),
  variant: Text,
  os: z.literal('linux'),
  created: Time,
  author: Text,
  history: z.array(BuildStep).nullish(),
  config: RunSettings.nullish(),
  rootfs: z.object({ type: z.literal('layers'), diff_ids: z.array(Digest).max(MAX_LAYERS).nullish() }),
})
export type ImageConfig = z.infer<typeof ImageConfig>

export function withOwnerLabel(image: ImageConfig, namespace: string): ImageConfig {
  const Labels = { ...image.config?.Labels, [IMAGE_OWNER_LABEL]: namespace }
  return { ...image, config: { ...image.config, Labels } }
}
