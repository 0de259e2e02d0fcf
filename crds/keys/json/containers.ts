/** The JSON values of Docker labels. */
import * as z from 'zod'
import { HEALTH_CHECK_LABEL } from '../containers.ts'
import { withSchema } from './with-schema.ts'
import { buildHealthCheckTiming } from './workloads.ts'

export const ImageHealthCheckJson = withSchema(HEALTH_CHECK_LABEL, () =>
  buildHealthCheckTiming().extend({ command: z.array(z.string()).min(1) }),
)
