module cairn-embedded

go 1.19
