displayName: Lapse
type: middleware
import: lapse
summary: Supplies the client's connection and address to the Lapse agent
testData: {}
