/** Reports a speed or capacity goal. These depend on the machine, so a missed goal never fails a benchmark. */
export const report = (goal: string, isMet: boolean): void => console.log(`goal ${isMet ? "met" : "missed"}: ${goal}`)
