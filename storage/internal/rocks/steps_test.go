package rocks

import _ "github.com/snipdb/snipdb/storage/teststep" // go test without -run skips the tests of longer steps
