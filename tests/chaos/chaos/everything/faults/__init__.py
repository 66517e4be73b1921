"""What goes wrong. Each subclass of `Fault` in this folder is a feature."""
