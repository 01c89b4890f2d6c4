"""The state of one connection and the settings that commands see."""
