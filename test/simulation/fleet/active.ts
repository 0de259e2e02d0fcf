/** Gives the substitutes access to the fleet, because the product calls them without it. */
import type { Fleet } from './fleet.ts'

export let activeFleet: Fleet

export function setActiveFleet(fleet: Fleet): void {
  activeFleet = fleet
}
