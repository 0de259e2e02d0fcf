/** The JSON values of pods and their controllers. */
import * as z from 'zod'
import { EXITS, FILE_OWNERS, IMAGE_HEALTH_CHECK, LAST_FAILED_RUN, TMPFS } from '../workloads.ts'
import { withSchema } from './with-schema.ts'

/** A week. Timers overflow at 24 days. */
export const MAX_HEALTH_CHECK_SECONDS = 604_800

export function buildHealthCheckTiming() {
  return z.strictObject({
    periodSeconds: z.number().positive().max(MAX_HEALTH_CHECK_SECONDS).optional(),
    timeoutSeconds: z.number().positive().max(MAX_HEALTH_CHECK_SECONDS).optional(),
    failureThreshold: z.int().positive().optional(),
    startPeriodSeconds: z.number().nonnegative().max(MAX_HEALTH_CHECK_SECONDS).optional(),
  })
}

export const HealthCheckTimingJson = withSchema(IMAGE_HEALTH_CHECK, buildHealthCheckTiming)

/** crds/kubernetes/docker-mounts.ts checks the texts. */
const buildTextByPath = () => z.record(z.string().startsWith('/'), z.string())

export const TmpfsJson = withSchema(TMPFS, buildTextByPath)

export const FileOwnersJson = withSchema(FILE_OWNERS, buildTextByPath)

export const ExitsJson = withSchema(EXITS, () =>
  z.array(
    z.object({
      podName: z.string(),
      uid: z.string(),
      /** Only for a StatefulSet's pod. */
      revision: z.string().optional(),
      exitCode: z.int(),
      startedAt: z.string().optional(),
      finishedAt: z.string().optional(),
    }),
  ),
)

export const FailedRunJson = withSchema(LAST_FAILED_RUN, () =>
  z.object({
    job: z.string(),
    createdAt: z.string(),
    reason: z.string(),
    message: z.string(),
    containersHash: z.string(),
  }),
)
