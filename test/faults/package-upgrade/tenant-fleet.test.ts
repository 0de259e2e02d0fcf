// deadline: 900 s
import { upgradeTenantFleet } from './tenant-fleet.ts'

upgradeTenantFleet('0.5.0')
