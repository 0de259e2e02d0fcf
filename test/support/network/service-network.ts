/** The default Service range on a machine whose networks do not overlap it. */
import { DEFAULT_SERVICE_RANGE } from '../../../crds/subnet/service-range.ts'
import { withoutOverlap } from '../../../node-agent/network/service-overlap.ts'

export const SERVICE_NETWORK = withoutOverlap(DEFAULT_SERVICE_RANGE)
