"""What must hold. Each subclass of `Check` in this folder runs if the features that it needs are on."""
